# A node that comes back too slowly: clients of the others pause for it, as much as
# they may, and only as long as that is of any use.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(sleep time);

my $AWAY = 3;
my $c = MtmCluster->new;
my $configuration = $c->data_directory($AWAY) . '/postgresql.conf';

# How long that node's applier rests with each row; a client writes 75 times a second
sub rest_s
{
	my ($seconds) = @_;
	open my $f, '>>', $configuration or die "$configuration: $!";
	print $f "test.rest_s = $seconds\n";
	close $f;
	kill 'HUP', ($c->pids($AWAY))[0];
	return;
}

$c->query(1, 'CREATE TABLE t (id bigserial PRIMARY KEY, v int)');
$c->query(1, "CREATE FUNCTION rest() RETURNS trigger LANGUAGE plpgsql AS \$\$
	BEGIN
		PERFORM pg_sleep(coalesce(current_setting('test.rest_s', true), '0')::float8);
		RETURN NEW;
	END \$\$");
$c->query(1, 'CREATE TRIGGER rest BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION rest()');
$c->query(1, 'ALTER TABLE t ENABLE ALWAYS TRIGGER rest');
$c->sync;

sub slowdown { my ($node) = @_; return $c->query($node, 'SELECT catchup_slowdown FROM mtm.flow_control'); }

sub slowdown_becomes
{
	my ($node, $percent, $name) = @_;
	my $seen;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { ($seen = slowdown($node)) == $percent });
	return is($seen, $percent, $name);
}

sub start_writer
{
	my $file = $c->data_directory(1) . '/../writer.sql';
	open my $f, '>', $file or die "$file: $!";
	print $f "INSERT INTO t (v) VALUES (1);\n";
	close $f;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', '/dev/null';
		open STDERR, '>&', \*STDOUT;
		exec pg_program('pgbench'), '-n', '-R', 75, '-c', 1, '-T', 600, '-f', $file, $c->uri(1);
		exit 127;
	}
	return sub { kill 'TERM', $pid; waitpid $pid, 0; };
}

rest_s(0.02);
is(slowdown(1), 0, 'nobody pauses while all are online');
$c->kill($AWAY);
my $stop_writer = start_writer();
# It is not to be online at once
ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM t') > 450 }), 'a node misses some');
is(slowdown(1), 0, 'nobody pauses for a node that is not there');

$c->start($AWAY);
slowdown_becomes($_, 30, "clients of node $_ pause while it catches up too slowly") for 1, 2;
isnt($c->status_of($AWAY), 'online', 'it is not online');

my $s = $c->session(1);
$s->query('INSERT INTO t (v) SELECT 2 FROM pg_sleep(0.5)');
my $began = time;
$s->query('INSERT INTO t (v) VALUES (2)');
cmp_ok(time - $began, '>', 0.09, 'the commit after a long transaction is delayed');

$c->query(2, "ALTER SYSTEM SET multimaster.catchup_slowdown = 0");
$c->query(2, 'SELECT pg_reload_conf()');
slowdown_becomes(2, 0, 'not where that is turned off');
is(slowdown(1), 30, 'elsewhere they do');

my $applier = $c->worker_pid($AWAY, 'applier');
kill 'STOP', $applier;
slowdown_becomes(1, 0, 'nobody pauses for a node that gets nowhere');
kill 'CONT', $applier;
slowdown_becomes(1, 30, 'it gets on again');

$stop_writer->();
rest_s(0);
ok($c->wait_online, 'it is online');
slowdown_becomes(1, 0, 'nobody pauses any more');
$c->is_identical('after that');
done_testing();
