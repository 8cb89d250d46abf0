# Three asynchronous nodes find or create the same customers at the same time, and take their orders.
# With duplicate merge, every acknowledged order must remain, and belong to the right customer.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my @KINDS = qw(cart customer profile);
srand $SEED;
my $c = MtmCluster->new(nodes => 3, mode => 'eventual', set => ['multimaster.heartbeat_recv_timeout=10s']);

$c->query(1, <<'SQL');
CREATE TABLE customer (id serial PRIMARY KEY, phone int NOT NULL UNIQUE);
CREATE TABLE cart (id uuid DEFAULT gen_random_uuid() PRIMARY KEY, customer int NOT NULL UNIQUE REFERENCES customer ON DELETE CASCADE);
CREATE TABLE profile (customer int PRIMARY KEY REFERENCES customer ON DELETE CASCADE, since timestamptz DEFAULT now());
CREATE TABLE purchase (id serial PRIMARY KEY, phone int, kind text, customer int REFERENCES customer ON DELETE CASCADE,
	cart uuid REFERENCES cart ON DELETE CASCADE, profile int REFERENCES profile ON DELETE CASCADE);
SELECT mtm.set_duplicate_merge('customer'), mtm.set_duplicate_merge('cart');
CREATE FUNCTION buy(caller int, how text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	who int := id FROM customer WHERE phone = caller;
	basket uuid := id FROM cart WHERE customer = who;
BEGIN
	IF who IS NULL THEN
		INSERT INTO customer (phone) VALUES (caller) RETURNING id INTO who;
	END IF;
	IF how = 'cart' AND basket IS NULL THEN
		INSERT INTO cart (customer) VALUES (who) RETURNING id INTO basket;
	ELSIF how = 'profile' THEN
		INSERT INTO profile VALUES (who) ON CONFLICT DO NOTHING;
	END IF;
	INSERT INTO purchase VALUES (DEFAULT, caller, how,
		CASE how WHEN 'customer' THEN who END, CASE how WHEN 'cart' THEN basket END, CASE how WHEN 'profile' THEN who END);
END$$
SQL
$c->sync;

my %node = map { $_ => $c->session($_) } $c->nodes;
my (%acknowledged, %states);
for my $step (1 .. 1500)
{
	my %kind = map { $_ => $KINDS[ rand @KINDS ] } $c->nodes;

	$node{$_}->send('SELECT buy(' . int($step / 5 + rand 4) . ", '$kind{$_}')") for $c->nodes;
	for ($c->nodes)
	{
		my $state = $node{$_}->received_state;
		$states{$state}++;
		$acknowledged{ $kind{$_} }++ if $state =~ /^0*$/;
	}
}
note explain \%states;
$c->sync for 1 .. 3;

my $followed = 0;
$followed += $c->query($_, "SELECT count(*) FROM mtm.conflict_history WHERE resolution = 'follow_parent'") for $c->nodes;
cmp_ok($followed, '>', 0, "children have followed ($followed)");
$c->everywhere_is(<<'SQL', join("\n", @acknowledged{@KINDS}), 'all orders are with their customers');
SELECT count(*) FROM purchase p LEFT JOIN cart ON cart.id = p.cart
JOIN customer c ON c.id = coalesce(p.customer, cart.customer, profile) AND c.phone = p.phone GROUP BY kind ORDER BY kind
SQL

done_testing;
