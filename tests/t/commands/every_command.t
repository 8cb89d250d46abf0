#!/usr/bin/perl
# Every command of mtm, as the command itself lists them: with a wrong host, with a wrong
# password, interrupted in the middle, killed, and given again.  It ends soon, says what is
# wrong, and leaves nothing half done.
#
# A command that is new has to be in one of the two tables below.
#
#	MTM_TEST_MOMENTS	how often each is interrupted, and killed (1: the quick ones only; 0: none)
#	MTM_TEST_STEPS		KILL or INT: each also gets that, with its children, before every step that changes something
#	MTM_TEST_COMMAND	only those that match
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

use List::Util qw(max);
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);

my $moments = $ENV{MTM_TEST_MOMENTS} // 1;
my $at_steps = $ENV{MTM_TEST_STEPS};
my $only = $ENV{MTM_TEST_COMMAND} // '.';
my $program = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $c = MtmCluster->new(nodes => 3);
my $closed = free_ports(7);
my $port = $closed + 1;
my $work = "$c->{dir}.work";
my $new = "$c->{dir}.new";
my $small = "$c->{dir}.small";

# What commands change on a node, and must not leave there
my $left = q{SELECT (SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%')
	+ (SELECT count(*) FROM pg_namespace WHERE nspname = 'mtm_standby')
	+ (SELECT count(*) FROM pg_replication_slots) + (SELECT count(*) FROM pg_hba_file_rules WHERE user_name::text LIKE '%standby%')
	+ (SELECT count(*) FROM pg_file_settings WHERE sourcefile ~ 'auto.conf' AND name <> 'multimaster.standard')};

mkdir $work or die $!;

# --- each one, asked to work with a server that is not there, or does not let it in ------

my $shared = "$work/rules.conf";
open my $rules_file, '>', $shared or die "$shared: $!";
print $rules_file "host all nobody all reject\n";
close $rules_file;

sub nodes_with_rules { return scalar grep { $c->query($_, "SELECT count(*) FROM pg_hba_file_rules WHERE user_name = '{nobody}'") } $c->nodes; }

my %reads = map { $_ => 1 } 'help', 'status', 'nodes', 'cluster uri', 'proxy check', 'sandbox status', 'sandbox uri',
	'standby verify', 'config show', 'config hba show', 'cert list', 'completion';
my @commands = split /\n/, mtm_ok('the list of commands', 'help', '--list');
my %usage = map { $_ => mtm_ok("help of $_", 'help', split / /) } @commands;
@commands = grep { $usage{$_} !~ /^Commands:/m } @commands;

# The line that the help asks for, with that server; nothing when the command asks none
sub line_for
{
	my ($command, $server) = @_;
	my ($usage) = $usage{$command} =~ /^Usage: mtm \Q$command\E(.*?)\n\n/ms;
	my %argument = ('NODE' => 2, 'NAME=CONNINFO...' => "a=$server", 'DIR' => $new, 'NAME' => 'x', 'FILE' => $shared, 'NAME=VALUE' => 'x=1');
	my $copies = $usage =~ /--dir DIR/ && $command !~ /^config /;	# there, --dir replaces the server
	my @line = split / /, $command;

	return unless $usage =~ /--dbname|CONNINFO/;
	(my $words = $usage) =~ s/(\[(?:[^][]|(?1))*\])(?:\.\.\.)?//g;
	for my $word (split ' ', $words)
	{
		die "$command: no value for $word in this test\n" unless exists $argument{$word};
		push @line, $argument{$word};
	}
	push @line, '--from', ($copies ? $server : 2) if $usage =~ /--from/;
	push @line, '--dir', $new if $copies;
	push @line, '--host', '127.0.0.1' if $copies && $usage =~ /--host/;
	push @line, '-d', $server if !$copies && $usage =~ /--dbname/;
	push @line, '--to', postgres_version() + 1 if $usage =~ /--to VERSION/;
	push @line, '--pgbin', pg_program('postgres') =~ s{/postgres$}{}r, '-d', $server if $command eq 'node upgrade';
	push @line, '--yes' if $usage =~ /--yes/;
	return @line;
}

my $rules = $c->data_directory(1) . '/pg_hba.conf';
my $text = slurp($rules);
open my $f, '>', $rules or die $!;
print $f "host all locked all scram-sha-256\n$text";
close $f;
$c->query(1, 'SELECT pg_reload_conf()');
$c->query(1, "CREATE ROLE locked SUPERUSER LOGIN PASSWORD 'right'");

my %wrong = (
	'a port where nobody listens' => [ "host=127.0.0.1 port=$closed dbname=mydb user=postgres", qr/onnection refused/ ],
	'a wrong password' => [ $c->uri(1) =~ s/user=\w+/user=locked/r, qr/password authentication failed/ ],
);
for my $what (sort keys %wrong)
{
	my ($server, $pattern) = @{ $wrong{$what} };
	my $longest = 0;
	local $ENV{PGPASSWORD} = 'wrong';
	for my $command (grep { /$only/ } @commands)
	{
		my @line = line_for($command, $server) or next;
		my $start = time;
		my ($code, $said) = mtm(@line);
		# what works on a directory sees first that there is none
		my $is_told = $said =~ $pattern || $said =~ /\Q$new\E is (?:not a standby created by mtm|not a data directory|not the data directory of a node)/;
		ok($code =~ /^[236]$/ && $is_told, "$command, $what: it says so") or diag("exit code $code: $said");
		$longest = max($longest, time - $start);
		ok(!-e $new && !-e "$new.mtm" && !-e "$new.rebuild", 'and makes nothing');
	}
	record_speed($longest, '<', 30, "slowest command with $what, s");
}
is($c->query(1, $left), '0', 'nothing was changed on the nodes');
is($c->query(1, "SELECT string_agg(id || state || service, ' ' ORDER BY id) FROM mtm.nodes()"),
	'1onlineactive 2onlineactive 3onlineactive', 'nor in the cluster');

# --- interrupted, and killed ---------------------------------------------------------

# Leaves the place as it was before a copy was made there
sub without_copy
{
	system(as_server_user(pg_program('pg_ctl'), '-D', $new, '-m', 'immediate', '-w', '-s', 'stop')) if -e "$new/postmaster.pid";
	my $members = $c->query(1, 'SELECT string_agg(id::text, \' \') FROM mtm.nodes() WHERE id > 3') || '';
	for my $id (split / /, $members)
	{
		poll_until(sub { ($c->home->try(1, "SELECT mtm.drop_node($id)"))[1] eq '' });
	}
	# also when it was dropped before: the next one is node 4 again
	$c->home->try(1, "SELECT mtm.free_number($_)") for 4, split / /, $members;
	system('rm', '-rf', $new, "$new.mtm", "$new.rebuild");
	return;
}

sub with_standby
{
	without_copy();
	mtm_ok('a standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $new, '--port', $port);
	return;
}

sub without_small
{
	system(as_server_user(pg_program('pg_ctl'), '-D', $small, '-m', 'immediate', '-w', '-s', 'stop')) if -e "$small/postmaster.pid";
	mtm('sandbox', 'destroy', $small);
	system('rm', '-rf', $small);
	return;
}

sub small_node { my ($node) = @_; return "host=127.0.0.1 port=@{[ $port + 1 + $node ]} user=postgres dbname=mydb"; }

sub both_small
{
	my ($sql, $expected) = @_;
	return 2 == grep { (psql(small_node($_) . " options='-c multimaster.allow_stale_reads=on'", $sql))[1] eq $expected } 1, 2;
}

# Of four nodes two are left, and node 1 has the longest log
sub with_half_lost
{
	without_small();
	mtm_ok('four nodes', 'sandbox', 'create', $small, '--nodes', 4, '--port', $port + 2);
	mtm('sandbox', 'kill', $small, 2);
	poll_until(sub { (psql(small_node(1), 'CREATE TABLE IF NOT EXISTS t ()'))[0] == 0 });
	mtm('sandbox', 'kill', $small, $_) for 3, 4;
	mtm('sandbox', 'start', $small, 2);
	ok(poll_until(sub { both_small('SELECT status FROM mtm.status()', 'isolated') }), 'two of them are left');
	return;
}

sub nothing_left { return $c->query(1, $left) eq '0'; }
sub answers { my ($sql, $expected) = @_; return (psql("host=$new.mtm port=$port user=postgres dbname=mydb", $sql))[1] eq $expected; }

# A command asks one node; node 3 is told soon after
sub is_in_service
{
	my ($node, $expected) = @_;
	return poll_until(sub { $c->query(3, "SELECT service FROM mtm.nodes() WHERE id = $node") eq $expected });
}

# Killed before its last step, a command leaves the empty directory, which no longer tells whose it was
sub is_gone { my ($dir) = @_; return !-e $dir || rmdir $dir; }

sub is_pair
{
	my ($name) = @_;
	my $key = `openssl pkey -pubout -in '$work/pki/$name.key'`;
	return $key ne '' && $key eq `openssl x509 -noout -pubkey -in '$work/pki/$name.crt'`;
}

# Node 2 loses the only row of a table
sub lose_row
{
	$c->query(1, 'CREATE EXTENSION IF NOT EXISTS pg_surgery; DROP TABLE IF EXISTS damaged; CREATE TABLE damaged (id int PRIMARY KEY)');
	$c->query(1, 'INSERT INTO damaged VALUES (1)');
	$c->sync;
	$c->query(2, "SELECT heap_force_kill('damaged', ARRAY(SELECT ctid FROM damaged))");
	return;
}

sub stop_applier
{
	lose_row();
	$c->query(1, 'UPDATE damaged SET id = 1');
	poll_until(sub { $c->status_of(2) eq 'disabled' }) or die 'node 2 has not stopped';
	return;
}

sub has_row { return poll_until(sub { ($c->try(2, 'TABLE damaged'))[0] eq '1' }); }

sub is_upgrading { $c->sync; return $c->home->query(3, 'SELECT count(*) FROM mtm.major_upgrade'); }
sub cancel_upgrade { return $c->home->query(1, 'SELECT mtm.cancel_major_upgrade()'); }

sub plain_file { my ($file) = @_; return !-e "$file.mtm-new" && -s $file; }

my @sandbox = ('--sandbox', $c->{dir});
my @from = ('--from', $c->uri(1), '--dir', $new);

# line: the command's words; before: makes what it needs; holds: is the place in order after it?
# quick: always tested; again: what it may say when all was done already; instead: and what to do then
my %changes = (
	'cert init-ca' => { quick => 1, line => ["$work/pki"], before => sub { system('rm', '-rf', "$work/pki") },
		again => qr/already|exists/, holds => sub { is_pair('ca') } },
	'cert issue' => { quick => 1, line => [ "$work/pki", 'x' ], before => sub { unlink glob "$work/pki/x.*"; mtm('cert', 'init-ca', "$work/pki") },
		again => qr/already|exists/, holds => sub { (mtm('cert', 'list', "$work/pki"))[0] == 0 && is_pair('x') } },
	'cert rotate' => { quick => 1, line => [ "$work/pki", 'x' ], before => sub { mtm('cert', 'init-ca', "$work/pki"); mtm('cert', 'issue', "$work/pki", 'x') },
		holds => sub { (mtm('cert', 'list', "$work/pki"))[0] == 0 && is_pair('x') } },
	'cert install' => { quick => 1, line => [ "$work/pki", 'x', "$work/server" ],
		before => sub {
			system('sh', '-c', 'rm -rf "$0" && mkdir "$0" && touch "$0/PG_VERSION"', "$work/server");
			mtm('cert', 'init-ca', "$work/pki");
			mtm('cert', 'issue', "$work/pki", 'x');
		},
		holds => sub { !grep { slurp("$work/pki/x.$_") ne slurp("$work/server/server.$_") } qw(crt key) } },
	'proxy config haproxy' => { quick => 1, line => [ @sandbox, '--no-endpoint', '--write', "$work/haproxy.cfg" ],
		holds => sub { plain_file("$work/haproxy.cfg") } },
	'proxy config pgbouncer' => { quick => 1, line => [ @sandbox, '--write', "$work/pgbouncer.ini" ],
		holds => sub { plain_file("$work/pgbouncer.ini") } },
	'cluster verify' => { quick => 1, line => [@sandbox], holds => sub { $c->wait_online } },
	'cluster upgrade begin' => { quick => 1, line => [ @sandbox, '--to', postgres_version() + 1 ], before => \&cancel_upgrade,
		holds => \&is_upgrading, after => \&cancel_upgrade },
	'cluster upgrade cancel' => { quick => 1, line => [@sandbox], holds => sub { !is_upgrading() },
		before => sub { $c->home->query(1, 'SELECT mtm.begin_major_upgrade(' . (postgres_version() + 1) . ')') } },
	'cluster standardize' => { line => [ @sandbox, '--yes' ], holds => sub { ($c->mtm(qw(cluster standardize --dry-run)))[0] == 0 },
		before => sub {
			$c->mtm(qw(config reset multimaster.standard));
			$c->home->query(1, "SELECT mtm.set_consistency('strict'), mtm.set_new_databases('local')");
		} },
	'config set' => { line => [ 'work_mem=9MB', @sandbox ], before => sub { $c->mtm(qw(config reset work_mem)) },
		holds => sub { $c->query(3, 'SHOW work_mem') eq '9MB' }, after => sub { $c->mtm(qw(config reset work_mem)) } },
	'config reset' => { line => [ 'work_mem', @sandbox ], before => sub { $c->mtm(qw(config set work_mem=9MB)) }, holds => \&nothing_left },
	'config hba set' => { quick => 1, line => [ $shared, @sandbox ], before => sub { $c->mtm(qw(config hba reset)) },
		holds => sub { nodes_with_rules() == 3 }, after => sub { $c->mtm(qw(config hba reset)) } },
	'config hba reset' => { line => [@sandbox], before => sub { $c->mtm(qw(config hba set), $shared) }, holds => sub { nodes_with_rules() == 0 } },
	'config hba restore' => { line => [@sandbox],
		before => sub { $c->mtm(qw(config hba set), $shared); run_as_server('sed', '-i', '/BEGIN mtm config/,/END mtm config/d', $c->data_directory(2) . '/pg_hba.conf') },
		holds => sub { nodes_with_rules() == 3 }, after => sub { $c->mtm(qw(config hba reset)) } },
	'cluster restart' => { line => [ @sandbox, '--check-interval', 1 ],
		holds => sub { !grep { $c->query($_, 'SELECT status, service FROM mtm.status()') ne 'online|active' } $c->nodes } },
	'cluster repair' => { line => [ '-d', $c->uri(1), '--yes' ], before => \&lose_row, holds => \&has_row },
	'node resume' => { line => [ 2, @sandbox ], before => \&stop_applier, holds => \&has_row,
		after => sub { $c->query(2, 'SELECT mtm.acknowledge_differences()') } },
	'node drain' => { quick => 1, line => [ 2, @sandbox, '--check-interval', 100 ], before => sub { $c->mtm('node', 'undrain', 2) },
		holds => sub { is_in_service(2, 'draining') } },
	'node undrain' => { quick => 1, line => [ 2, @sandbox ], before => sub { $c->mtm('node', 'drain', 2) }, holds => sub { is_in_service(2, 'active') } },
	'node maintenance' => { quick => 1, line => [ 2, @sandbox, '--force' ], before => sub { $c->mtm('node', 'undrain', 2) },
		holds => sub { is_in_service(2, 'out') }, after => sub { $c->mtm('node', 'undrain', 2) } },
	'switchover' => { quick => 1, line => [ '--from', 2, @sandbox, '--check-interval', 100 ], before => sub { $c->mtm('node', 'undrain', 2) },
		holds => sub { is_in_service(2, 'out') }, after => sub { $c->mtm('node', 'undrain', 2) } },
	'standby create' => { line => [ @from, '--port', $port ], before => \&without_copy, again => qr/exists and is not empty/,
		holds => sub { answers('SELECT pg_is_in_recovery()', 't') }, after => sub { mtm('standby', 'remove', '--dir', $new) } },
	'standby promote' => { line => [ '--dir', $new, '--force' ], before => \&with_standby, again => qr/is already a primary/,
		holds => sub { answers('SELECT pg_is_in_recovery()', 'f') }, after => sub { mtm('standby', 'remove', '--dir', $new, '--force') } },
	'standby rejoin' => { line => [ @from, '--port', $port, '--force' ], before => sub { with_standby(); mtm('standby', 'promote', '--dir', $new, '--force') },
		holds => sub { answers('SELECT pg_is_in_recovery()', 't') }, after => sub { mtm('standby', 'remove', '--dir', $new) } },
	'standby remove' => { line => [ '--dir', $new ], before => \&with_standby, again => qr/is not a standby created by mtm/,
		holds => sub { is_gone($new) && is_gone("$new.mtm") && nothing_left() } },
	'node add' => { quick => 1, line => [ @from, '--port', $port, '--host', '127.0.0.1' ], before => \&without_copy, again => qr/is a node's data directory/,
		holds => sub { poll_until(sub { $c->query(1, 'SELECT count(*) FROM mtm.nodes() WHERE id > 3 AND state = \'online\'') eq '1' }) && nothing_left() },
		after => \&without_copy },
	'node drop' => { line => [ 4, @sandbox ], before => sub { without_copy(); mtm('node', 'add', @from, '--port', $port, '--host', '127.0.0.1') },
		again => qr/has no node 4/, holds => sub { $c->query(1, 'SELECT count(*) FROM mtm.nodes()') eq '3' }, after => \&without_copy },
	'node rebuild' => { line => [ '--from', $c->uri(1), '--dir', "$c->{dir}/node3", '--yes' ], again => qr/node 3 is online/,
		before => sub { $c->stop(3); poll_until(sub { $c->query(1, 'SELECT state FROM mtm.nodes() WHERE id = 3') ne 'online' }) },
		holds => sub { $c->wait_online && $c->query(3, 'SHOW cluster_name') eq 'node3' && !-e "$c->{dir}/node3.rebuild" && nothing_left() } },
	'cluster create' => { line => [ "a=host=127.0.0.1 port=@{[ $port + 1 ]} user=postgres dbname=shop", '--yes' ],
		before => sub {
			without_small();
			mkdir $small, 0700 or die $!;
			chown((getpwnam 'postgres')[2], -1, $small) if $> == 0;
			run_as_server(pg_program('initdb'), '-N', '-A', 'trust', '-U', 'postgres', '-D', $small);
			system(as_server_user(pg_program('pg_ctl'), '-D', $small, '-l', "$small/log", '-w', '-s', '-o',
				"-p @{[ $port + 1 ]} -k $small -c shared_preload_libraries=multimaster", 'start'));
			psql_ok("host=127.0.0.1 port=@{[ $port + 1 ]} user=postgres dbname=postgres", 'CREATE DATABASE shop');
		},
		holds => sub { (psql("host=127.0.0.1 port=@{[ $port + 1 ]} user=postgres dbname=shop", 'SELECT status FROM mtm.status()'))[1] eq 'online' } },
	'cluster force-quorum' => { line => [ '-d', small_node(1), '--yes' ], before => \&with_half_lost, again => qr/this node is online, not isolated/,
		holds => sub { poll_until(sub { both_small("SELECT string_agg(id || kind || state, ' ' ORDER BY id) FROM mtm.nodes()", '1nodeonline 2nodeonline') }) },
		after => \&without_small },
	'sandbox create' => { line => [ $small, '--port', $port + 2 ], before => \&without_small,
		again => qr/is a sandbox already/, instead => [ 'sandbox', 'destroy', $small ], holds => sub { (mtm('sandbox', 'status', $small))[0] == 0 } },
	'sandbox stop' => { line => [ $c->{dir}, 2 ], before => sub { $c->start(2) }, holds => sub { $c->status_of(2) eq 'unreachable' }, after => sub { $c->start(2) } },
	'sandbox start' => { line => [ $c->{dir}, 2, '--wait' ], before => sub { $c->stop(2) }, holds => sub { $c->wait_online } },
	'sandbox kill' => { line => [ $c->{dir}, 2 ], before => sub { $c->start(2) }, again => qr/node 2 is not running/,
		holds => sub { $c->status_of(2) eq 'unreachable' }, after => sub { $c->start(2) } },
	'sandbox destroy' => { line => [$small], before => sub { mtm('sandbox', 'create', $small, '--port', $port + 2) unless -e "$small/sandbox.conf" },
		again => qr/No such file|is not a sandbox/, holds => sub { is_gone($small) } },
);

# Runs it, and sends the signal after some seconds; exit code, output, how long it took
sub run_for
{
	my ($seconds, $signal, @line) = @_;
	my $start = time;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		setpgrp;
		open STDERR, '>&', \*STDOUT;
		exec $program, @line or POSIX::_exit(127);
	}
	if ($signal)
	{
		sleep $seconds;
		# a terminal interrupts all of them, kill -9 ends one
		kill $signal, $signal eq 'INT' ? -$pid : $pid;
	}
	my $said = do { local $/; <$out> } // '';
	close $out;
	return (MtmVerdict::exit_code(), $said, time - $start);
}

# Calls that are no steps: what only reads, and all but a few of the files of a data directory
my $no_steps = join '|', '^query (SHOW|BEGIN|SET) ', '^query SELECT (pg_catalog.)?(set_config|current_setting|to_reg|mtm.my_)',
	'^query SELECT [^(]* FROM ',
	'^query SELECT .*(pg_stat_|pg_read_|pg_last_wal|pg_current_wal|pg_is_in_rec|pg_settings|pg_control_|pg_hba_file|pg_roles|pg_tablespace|'
	  . 'pg_database|page_digests|pg_ls_|mtm.nodes|mtm.status)',
	'^(remove|mkdir) .*/(base|global|pg_wal|pg_xact|pg_multixact|pg_logical|pg_subtrans|pg_stat|pg_multimaster/log)(/|$)',
	'^(remove|mkdir) .*/(pg_[a-z_]*|pg_hba.conf|pg_ident.conf|postmaster.opts|backup_manifest|epoch)$';

# Gives it again after a first try that said this, and looks at the outcome
sub goes_on
{
	my ($name, $how, $first, @line) = @_;
	my ($code, $said) = run_for(0, '', @line);

	if ($code != 0 && $how->{instead} && $said =~ $how->{again})
	{
		mtm_ok("$name: what it advises", @{ $how->{instead} });
		($code, $said) = run_for(0, '', @line);
	}
	my $is_done = ok($code == 0 || ($how->{again} && $said =~ $how->{again}), "$name: given again");
	my $holds = ok($how->{holds}->(), "$name: all is in order");
	diag("first: $first\nthen: exit code $code: $said") unless $is_done && $holds;
	return $is_done && $holds;
}

# "node run" does not end by itself; long/node_run.t interrupts and kills it.  The other two need
# a second version of PostgreSQL: major/killed.t kills "node upgrade", and "finish" is one transaction, like "cancel".
my %not_here = map { $_ => 1 } 'node run', 'node upgrade', 'cluster upgrade finish';

# It would change the kind of cluster
$not_here{'cluster standardize'} = !$c->is_standard;

# These need pgBackRest; see long/automatic_backups.t
$not_here{"backup $_"} = 1 for qw(pgbackrest-push run find restore expire);
$not_here{'cluster clone'} = 1;	# members/clone.t interrupts it

# See long/standby_move.t and long/standby_registered.t
$not_here{"standby $_"} = 1 for qw(move register forget);
for my $command (grep { !$reads{$_} && !$not_here{$_} } @commands)
{
	my $how = $changes{$command};
	ok($how, "$command: this test knows how to interrupt it") or next;
	next if $command !~ /$only/ || (!$at_steps && $moments < ($how->{quick} ? 1 : 2));
	my @line = (split(/ /, $command), @{ $how->{line} });
	my $before = $how->{before} // sub { };

	$before->();
	my ($code, $said, $takes) = run_for(0, '', @line);
	is($code, 0, "$command: works") or diag($said);
	($code, $said) = run_for(0, '', @line);
	ok($code == 0 || ($how->{again} && $said =~ $how->{again}), 'given twice') or diag("exit code $code: $said");
	ok($how->{holds}->(), 'all is in order');
	for my $signal ('INT', 'KILL')
	{
		for my $n (1 .. $moments)
		{
			my $seconds = $takes * ($n - 0.5) / $moments;
			$before->();
			($code, $said) = run_for($seconds, $signal, @line);
			goes_on(sprintf('%s: %s after %.2f s', $command, $signal, $seconds), $how, "$code, $said", @line);
		}
	}
	# until it gets to its end
	for (my $step = 1; $at_steps; $step++)
	{
		$before->();
		($code, $said, my @steps) = mtm_until_step($at_steps, $step, '.', $no_steps, @line);
		if (@steps < $step)
		{
			is($code, 0, "$command: has fewer than $step steps") or diag($said);
			last;
		}
		goes_on("$command: $at_steps before step $step, " . substr($steps[ $step - 1 ], 0, 100), $how, $said, @line) or last;
	}
	$how->{after}->() if $how->{after};
	ok(nothing_left(), "$command: leaves nothing on the node that it asked") or diag("$said\n", $c->query(1, 'TABLE pg_file_settings'));
}
ok($c->wait_online, 'the cluster is as before');

END
{
	my $status = $?;
	if ($c && $c->{owner} == $$)
	{
		for my $dir (grep { -e "$_/postmaster.pid" } $new, $small)
		{
			system(as_server_user(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop'));
		}
		mtm('sandbox', 'destroy', $small) if -e "$small/sandbox.conf";
		system('rm', '-rf', $new, "$new.mtm", $small, $work);
	}
	$? = $status;
}
done_testing();
