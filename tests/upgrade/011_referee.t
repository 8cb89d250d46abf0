# Two nodes, a referee and a standby, on the previous release and this one in every order: each
# goes on from the log that the other release wrote, any two are a majority, and a
# node that was away while the others changed catches up.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmCommand;
use MtmData;
use MtmPage;
use MtmRelease qw(why_not);
use MtmServer qw(as_server_user free_ports);
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->previous;
my $new = MtmRelease->present;
my @referee_steps = page_steps('Upgrade the referee');
my @update = page_steps('Update the extension');

my $v = $old->{version};
my $c = $old->cluster(referee => 1);
my $standby = "$c->{dir}.standby";
my $port = free_ports(1);
my $at_standby = "host=$standby.mtm port=$port user=postgres dbname=mydb";

my $change = sub {
	my ($to, $who) = @_;
	return page_run($c, $to, $who, @referee_steps) if $who eq 'referee';
	$c->stop($who);
	return $to->start($c, $who);
};
my $well = sub {
	my ($name, @writers) = @_;
	ok($c->wait_online(1, 2, 'referee'), "$name: all online") or die "see the servers' logs\n";
	use_everything($c, $_, "$name $_") for @writers;
	$c->is_identical($name);
};
# The other node crashes: this one and the referee are a majority, and it comes back
my $alone = sub {
	my ($node, $release_of_other, $name) = @_;
	my $other = 3 - $node;
	$c->kill($other);
	ok(poll_until(sub { ($c->try($node, "INSERT INTO used VALUES ('$name')"))[1] eq '' }), "$name: goes on");
	$release_of_other->start($c, $other);
};
my $restart_standby = sub {
	my ($release) = @_;
	for my $action ([ 'stop', '-m', 'fast' ], [ 'start', '-l', "$standby.mtm/server.log" ])
	{
		is(system(as_server_user("$release->{bin}/pg_ctl", '-D', $standby, '-w', '-s', @$action)), 0, "standby: $action->[0]")
			or diag(slurp("$standby.mtm/server.log"));
	}
};
my $follows = sub {
	my ($name) = @_;
	my $token = $c->script(1, "INSERT INTO used VALUES ('standby, $name');\nSELECT mtm.last_commit();");
	is(psql_ok($at_standby, "SELECT mtm.wait_for($token, '$TIMEOUT s')"), 't', "standby: $name");
	is(psql_ok($at_standby, "SELECT status FROM mtm.status()"), 'standby', 'and tells its status');
};

load_kinds($c);
mtm_ok("a standby of release $v", 'standby', 'create', '--from', 1, '-d', $c->uri(1), '--dir', $standby, '--port', $port,
	'--pgbin', $old->{bin});

# --- a node is away while the others change
use_everything($c, 2, 'before it went');
$c->stop(2);
$change->($new, 'referee');
$change->($new, 1);
ok($c->wait_online(1, 'referee'), 'the new release without node 2');
use_everything($c, 1, 'while node 2 is away', 1);
$old->start($c, 2);
$well->("node 2 of release $v came back", 2, 1);
$follows->("of release $v, its node is new");
$c->query(1, "SELECT mtm.$_()") for 'drop_referee', 'add_referee';
ok($c->wait_online(1, 2, 'referee'), 'the referee was dropped and added');

# --- majorities of both releases
$alone->(2, $new, "node of release $v, new referee");
$well->('node 1 back', 1);
$change->($old, 1);
$well->("node 1 back at release $v, new referee", 1);
$change->($old, 'referee');
$well->("the referee back at release $v", 2);
$change->($new, 1);
ok($c->wait_online(1, 2, 'referee'), 'nodes first');
$change->($new, 2);
ok($c->wait_online(1, 2, 'referee'), 'both');
$alone->(1, $new, "new node, referee of release $v");
$well->("new nodes, referee of release $v", 1, 2);

# --- the end of it
$change->($new, 'referee');
$restart_standby->($new);
ok($c->wait_online(1, 2, 'referee'), 'all new');
page_run($c, $new, 1, @update);
is($c->query('referee', "SELECT installed_version = default_version FROM pg_available_extensions WHERE name = 'referee'"), 't',
	'the referee has its new SQL objects');
$follows->('with the new SQL objects');
end_prepared($c, 1);
$c->stop;
$c->start;
$well->('after all were down', 1, 2);
MtmCommand::mtm('standby', 'remove', '--dir', $standby);
$c->destroy;

done_testing;
