# Checks the examples of all pages against the product.  mtm must accept each command's options,
# the shell its syntax, and the server each setting and statement.  Queries are only prepared,
# because many would contact other machines; other statements are executed and rolled back.
# They run on a standard cluster, in a database other than its home, unless they prepare or
# dismantle a server.  An example that needs a new table adds it below.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use File::Basename qw(dirname);
use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(free_ports pg_program short_tempdir);
use MtmSession;
use Test::More;
use Text::ParseWords qw(shellwords);

my $server = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'wal_level = logical', 'fsync = off' ]);
my $c = MtmCluster->new(cluster => 'standard');
psql_ok($server->uri, 'CREATE EXTENSION bdr CASCADE', 'CREATE EXTENSION referee', 'CREATE ROLE mtmuser');
psql_ok($_, 'CREATE DATABASE app', 'CREATE ROLE wiki', 'CREATE ROLE reporting',
	'CREATE TABLE hits (page text NOT NULL UNIQUE)', 'CREATE TABLE log ()', 'CREATE SEQUENCE s',
	'CREATE TABLE invoice (tenant int) PARTITION BY RANGE (tenant)',
	map { "CREATE TABLE $_ (id int, balance int, seat int)" } qw(account booking customer mytable orders queue schema_migrations))
  for $server->uri, $c->uri(1);
my %session = (standalone => MtmSession->new($server->uri), cluster => $c->session(1));
my %checked;

sub check_statement
{
	my ($page, $sql) = @_;
	# long/pg_cron.t runs those of pg_cron
	return if $sql =~ /^(?:BEGIN|COMMIT)\b|cron\b/;
	my $command = $sql =~ /^(?:SELECT|INSERT|UPDATE|DELETE|WITH)\b/ ? "PREPARE p AS $sql" : $sql;
	$command = "DROP $1 IF EXISTS $2" . ($1 eq 'ROLE' ? '' : ' CASCADE') . "; $sql" if $sql =~ /^CREATE (EXTENSION|ROLE) (\w+)/;
	$command = "DROP EXTENSION bdr; $sql" if $sql =~ /^DROP EXTENSION multimaster/;
	$command = "BEGIN; $command" if $sql !~ /^(?:ALTER SYSTEM|CREATE DATABASE|VACUUM)\b/;

	my $where = $sql =~ /^ALTER SYSTEM\b|\b(?:bdr|referee|mtmuser)\b|(?:EXTENSION multimaster|DATABASE mydb)$/ ? 'standalone' : 'cluster';
	$session{$where}->send($command);
	is(($session{$where}->receive)[1], '', "$page: " . $sql =~ s/\n.*//sr);
	$session{$where}->query('ROLLBACK; DEALLOCATE ALL');
	$checked{$where}++;
	return $checked{statements}++;
}

sub check_command
{
	my ($page, $line) = @_;
	my @words = shellwords($line);
	my ($code, $text) = mtm(@words, '--help');

	# Nobody knows the password of mtmuser.
	ok(@words && $code == 0 && $line !~ /\.\.\.|(?:user=|-U |\/\/)mtmuser/, "$page: mtm $line") or diag($code ? $text : 'cannot be typed');

	# A restored server inherits its choices, and the generated reference shows all kinds of cluster
	ok($line =~ /--standard\b/, "$page: it creates a standard cluster")
	  if $line =~ /^(?:cluster create|sandbox create|node run)\b/ && $page !~ m{/(?:backup|relaxed|asynchronous|mtm)\.md$|/releases/};
	return $checked{commands}++;
}

chdir "$FindBin::Bin/../.." or die $!;
for my $page (glob 'README.md docs/*.md docs/*/*.md')
{
	my $text = slurp($page);
	while ($text =~ /^ *```(\w*)\n(.*?)^ *```/msg)
	{
		my ($language, $block) = ($1, $2);
		is(system('sh', '-n', '-c', $block), 0, "$page: shell syntax") if $language eq 'sh';
		$block =~ s/\\\n\s*//g;

		my $sql = $language eq 'sql' ? $block : $block =~ /^ERROR:/m ? '' : join "\n", $block =~ /^\w+[=-]# (.*)/mg;
		$sql =~ s/(?:^|\s)-- .*//mg;
		my @statements = $sql =~ /\s*((?:\$\$.*?\$\$|'[^']*'|[^;])+);/sg;
		push @statements, map { "ALTER SYSTEM SET $_" } $block =~ /^([a-z_.]+ = (?:'.*?'|\S+))/mg if $language ne 'python';
		check_statement($page, $_) for @statements;

		my @commands = $block =~ /(?:^(?:\$ )?|\$\(|-- )mtm ((?:"[^"\n]*"|'[^'\n]*'|[^\n|>#)&;])+)/mg;
		check_command($page, $_) for grep { !/\[--|\bCOMMAND\b/ } @commands;
	}
}
cmp_ok($checked{$_}, '>', 80, "$checked{$_} $_ were found") for qw(commands statements);
cmp_ok($checked{cluster}, '>', 40, "$checked{cluster} statements ran on the cluster");
$c->destroy;

# The sandbox of the README's first screen, as it is typed
my ($first) = slurp('README.md') =~ /^```\n(mtm sandbox create.*?)^```/ms or die 'README.md creates no sandbox';
my ($dir, $port) = (short_tempdir() . '/first', free_ports(6));
delete $ENV{MTM_SANDBOX_AUTH};
$first =~ s{/tmp/first}{$dir}g;
$first =~ s/--standard/--standard --port $port/;
local $ENV{PATH} = join ':', dirname($ENV{MTM} // "$FindBin::Bin/../../cli/mtm"), dirname(pg_program('psql')), $ENV{PATH};
my ($code, $text) = run_program('bash', '-ec', "trap 'mtm sandbox destroy $dir' ERR\n$first");
is($code, 0, "the README's sandbox works") or diag($text);
like($text, qr/^ +1\n\(1 row\)/m, 'and node 2 has the row');

done_testing();
