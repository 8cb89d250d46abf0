# The nodes' own access rules follow the members, on a cluster that is made with the README's command.
#
# Each machine is a network namespace, because the address that a connection comes from matters.  The servers' own rules
# admit only the administrator.  The oracle is PostgreSQL's answer to a login of the nodes' role from each machine.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../../faults";
use FaultNet;

my $obstacle;
BEGIN { $obstacle = FaultNet::enter(); }

use File::Path qw(remove_tree);
use MtmCommand;
use MtmRemedy;
use MtmServer qw(as_server_user pg_program run_as_server short_tempdir);
use Test::More;

plan skip_all => $obstacle if $obstacle ne '';

my $net = FaultNet->new(6);
my $top = short_tempdir();
my %address = map { $_ => $net->address($_) } 1 .. 6;
my @as_owner = as_server_user('env', 'PGPASSWORD=secret', 'PGBIN=' . pg_program('postgres') =~ s{/postgres$}{}r);
my $stranger = 6;

chown((getpwnam 'postgres')[ 2, 3 ], $top);
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';

# The machines share a file system, so their Unix sockets need different ports.
sub port { my ($machine) = @_; return 5500 + $machine; }
sub remote { my ($machine) = @_; return "host=$address{$machine} port=" . port($machine) . ' dbname=mydb'; }
sub socket_of { my ($machine) = @_; return "host=$top port=" . port($machine) . ' user=postgres dbname=mydb'; }
sub sql { my ($machine, @sql) = @_; return psql_ok(socket_of($machine) . " options='-c multimaster.allow_stale_reads=on'", @sql); }
sub rules { my ($machine) = @_; return slurp("$top/$machine/pg_hba.conf"); }
sub put { my ($path, $text) = @_; open my $out, '>', $path or die "$path: $!"; print $out $text; return close $out; }

sub run_on
{
	my ($machine, @command) = @_;
	system('sh', '-c', "cd $top; \"\$@\" > said 2>&1 < /dev/null", 'sh', $net->in($machine), @as_owner, @command);
	return ($? >> 8, slurp("$top/said"));
}

sub server
{
	my ($machine, @action) = @_;
	my ($code, $text) = run_on($machine, pg_program('pg_ctl'), '-s', '-D', "$top/$machine", '-l', "$top/$machine.log", @action);
	return $code == 0 || die $text;
}

sub ends
{
	my ($name, $expected, $pattern, $machine, @arguments) = @_;
	my ($code, $text) = run_on($machine, "$top/mtm", @arguments);
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok($code == $expected && $text =~ $pattern, $name) || die "exit code $code: $text";
}

# With a rule, the server gets as far as checking the password.
sub admits
{
	my ($machine, $from) = @_;
	my $text = (run_on($from, pg_program('psql'), '-Xwc', '', remote($machine) . ' user=mtmuser'))[1];
	return $text =~ /password authentication failed/ ? 1 : $text =~ /no pg_hba.conf entry/ ? 0 : die $text;
}

sub all_well
{
	my ($name, @machines) = @_;
	my ($code, $text);
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(poll_until(sub { !grep { my $to = $_; grep { !admits($to, $_) } @machines } @machines }), "$name: all nodes admit each other");
	ok(poll_until(sub { ($code, $text) = mtm('status', '-d', socket_of($machines[0])); $code == 0 }), "$name: the status is good") or die $text;
	return is_deeply([ grep { admits($_, $stranger) } @machines ], [], "$name: no other machine is admitted");
}

sub move
{
	my ($machine, $to) = @_;
	server($machine, 'stop');
	system($net->in($machine), 'sh', '-ec', "ip address flush dev eth0; ip address add $to/24 dev eth0") == 0 or die;
	$address{$machine} = $to;
	return server($machine, 'start');
}

sub alter_node
{
	my ($on, $id, $machine) = @_;
	return sql($on, "SELECT mtm.alter_node($id, '" . remote($machine) . " user=mtmuser password=********')");
}

put("$top/password", "secret\n");
for my $machine (1 .. 3)
{
	run_as_server(pg_program('initdb'), qw(-N -A trust -U postgres --locale=C), "--pwfile=$top/password", "$top/$machine");
	put("$top/$machine/pg_hba.conf", "local all all trust\nhost all postgres 10.77.0.0/24 scram-sha-256\n");
	put("$top/$machine/postgresql.conf", slurp("$top/$machine/postgresql.conf") . 'port = ' . port($machine) . "\nlisten_addresses = '*'\nunix_socket_directories = '$top'\n"
		# Otherwise mtm would restart all servers in its own namespace.
		. "shared_preload_libraries = multimaster\nmax_worker_processes = 32\nmultimaster.heartbeat_recv_timeout = 3s\n");
	server($machine, 'start');
}
ends('a cluster', 0, qr/ready/, 1, qw(cluster create), (map { chr(96 + $_) . '=' . remote($_) } 1 .. 3), qw(--standard --yes));
ok(-s "$top/$_/pg_multimaster/node_rules", "a template may follow at once on machine $_") for 1 .. 3;
sql(1, 'CREATE TABLE t AS SELECT generate_series(1, 100) AS id');

# --- a lost machine is replaced at a new address ---

server(2, qw(-m immediate stop));
remove_tree("$top/2");
poll_until(sub { sql(1, 'SELECT state FROM mtm.nodes() WHERE id = 2') eq 'unknown' }) or die 'node 2 is still there';
my @rebuild = (4, qw(node rebuild 2 --yes --dir), "$top/4", '--port', port(4), '--from', remote(1), '--host');
my $members = sql(1, 'SELECT id, kind, conninfo FROM mtm.nodes()');
my %before = map { $_ => rules($_) } 1, 3;

sub refused
{
	my ($name, $pattern, @arguments) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ends("refused: $name", 2, $pattern, @arguments);
	return is(sql(1, 'SELECT id, kind, conninfo FROM mtm.nodes()'), $members, '... with the members unchanged');
}

chmod 0400, "$top/1/pg_hba.conf";
refused('a source that cannot admit the copy', qr/replication connection cannot be added/, @rebuild, $address{4});
chmod 0600, "$top/1/pg_hba.conf";
chmod 0400, "$top/3/pg_hba.conf";
refused('a member whose file is read-only', qr/cannot connect to node 3 .*no pg_hba.conf entry/, @rebuild, $address{4});
is(rules(3), $before{3}, '... which is left alone');
chmod 0600, "$top/3/pg_hba.conf";
my $own = $before{3} =~ s/^# (BEGIN|END) mtm.*\n//mgr;
put("$top/3/pg_hba.conf", $own);
refused('a member whose administrator manages the rules', qr/cannot connect to node 3 .*no pg_hba.conf entry/, @rebuild, $address{4});
is(rules(3), $own, '... which are left alone');
put("$top/3/pg_hba.conf", $before{3});
refused('an address of another machine', qr/node 3 cannot reach this machine/, @rebuild, $address{2});

ends('the replacement', 0, qr/node 2 is online again/, @rebuild, $address{4});
is(sql(4, 'SELECT count(*) FROM t'), 100, 'it has the rows');
all_well('replaced', 1, 3, 4);
is(rules(3), $before{3} =~ s{^(?=# END mtm cluster)}{host     all  "mtmuser"  $address{4}/32  scram-sha-256\n}mr, 'one rule like the others was added');

# --- a node is added while another one is down, which is then rebuilt with its own file ---

server(3, 'stop');
ends('a fourth node', 0, qr/node 4 is online/, 5, qw(node add --dir), "$top/5", '--port', port(5), '--from', remote(1), '--host', $address{5});
ends('a rebuild in place', 0, qr/node 3 is online again/, 3, qw(node rebuild --yes --dir), "$top/3", '--from', remote(5));
all_well('added', 1, 3, 4, 5);
ends('the fourth node is dropped', 0, qr/removed/, 1, qw(node drop 4 -d), remote(1));
ok(poll_until(sub { sql(5, 'SELECT code FROM mtm.problems()') =~ /dropped/ }), 'it can still log in to learn that');
server(5, 'stop');
remove_tree("$top/5");

# --- addresses change ---

move(3, '10.77.0.13');
ok(!admits(1, 3), 'a node that has moved is not admitted');
my $unchanged = rules(1);
ok(!eval { alter_node(1, 3, $stranger); 1 } && rules(1) eq $unchanged, 'a wrong address gets no rule');
alter_node(1, 3, 3);
all_well('one has moved', 1, 3, 4);

move($_, "10.77.0.2$_") for 1, 3, 4;
poll_until(sub { sql(1, 'SELECT status FROM mtm.status()') eq 'isolated' }) or die 'node 1 is not isolated';
ends('a source with an outage is refused', 6, qr/node 1 cannot be copied because of problem isolated/, 3, qw(node rebuild --yes --dir), "$top/3", '--from', remote(1));
sql($_, "SELECT mtm.admit_node('host=" . join(',', @address{ 1, 3, 4 }) . "')") for 1, 3, 4;
for my $on (1, 3, 4)
{
	alter_node($on, @$_) for [ 1, 1 ], [ 2, 4 ], [ 3, 3 ];
}
all_well('all have moved', 1, 3, 4);

# --- a template replaces the files ---

my $template = "local all all trust\n";
put("$top/rules", "host all intruder all reject\n");
mtm_ok('rules of the cluster', qw(config hba set), "$top/rules", '-d', socket_of(1));
my %blocks = map { $_ => rules($_) =~ /^(# BEGIN mtm cluster.*# END mtm config\n)/ms } 1, 3, 4;
for my $machine (1, 3, 4)
{
	put("$top/$machine/pg_hba.conf", $template);
	server($machine, 'reload');
}
poll_until(sub { !grep { admits($_, 1) } 1, 3, 4 }) or die 'the template is not in force';
follow_remedy(undef, 'access_rules_differ', node => 1, status => [ '-d', socket_of(1) ]);
is(rules($_), $blocks{$_} . $template, "machine $_ has both blocks again") for 1, 3, 4;
all_well('restored', 1, 3, 4);

mtm_ok('a reset', qw(config hba reset -d), socket_of(1));
all_well('reset', 1, 3, 4);

put("$top/4/pg_hba.conf", $template);
server(4, 'reload');
poll_until(sub { !admits(4, 1) }) or die 'the template is not in force';
server(1, 'reload');
follow_remedy(undef, 'login_fails', node => 1, status => [ '-d', socket_of(1) ], exit => undef);
all_well('only the nodes\' rules', 1, 3, 4);

my $good = rules(4);
put("$top/4/pg_hba.conf", "host all mtmuser $address{3}/32 reject\n$good");
mtm_is('a rule above the block is no success', 4, qr/logins of node 3 could not be confirmed.*rejects/s, qw(config hba restore -d), socket_of(1));
put("$top/4/pg_hba.conf", $good);
server(4, 'reload');
all_well('without that rule', 1, 3, 4);

server(3, 'stop');
put("$top/3/pg_hba.conf", $template);
server(3, 'start');
poll_until(sub { sql(1, 'SELECT state FROM mtm.nodes() WHERE id = 3') eq 'unknown' }) or die 'node 3 is still there';
mtm_is('a node that is outside is named', 4, qr/could not log in to node 3.*on its machine/s, qw(config hba restore -d), socket_of(1));
like(scalar mtm(qw(config hba restore -d), socket_of(3)), qr/node 3: access rules restored/, 'and restores its own rules');
all_well('back', 1, 3, 4);

done_testing();
