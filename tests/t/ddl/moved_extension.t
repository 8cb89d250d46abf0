# An extension is moved to another schema while another node inserts a row whose index calls it by its old name.
# As on a single server both commit, and the index's function fails until it is adjusted.  No node may stop or lose the row.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(undisturbed => 1);
my $PLAIN = "CREATE OR REPLACE FUNCTION plain(t text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT %sunaccent(t)'";

$c->query(1, $_) for 'CREATE EXTENSION unaccent', 'CREATE SCHEMA extensions', sprintf($PLAIN, 'public.'),
	'CREATE TABLE town (n int PRIMARY KEY, name text)', 'CREATE INDEX town_name ON town (plain(name))';
$c->sync;

my $writer = $c->session(1);
$writer->query($_) for 'BEGIN', "INSERT INTO town VALUES (1, 'a')";
$c->query(2, 'ALTER EXTENSION unaccent SET SCHEMA extensions');
$writer->query('COMMIT');
$c->sync;
# A query would fail wherever the index is valid, because the planner inlines the function.
is($c->query($_, 'COPY town TO STDOUT'), "1\ta", "node $_ has the row") for $c->nodes;
$c->everywhere_is("SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'unaccent'", 'extensions', 'and the new schema');

$c->query(1, sprintf($PLAIN, 'extensions.'));
$c->query(2, 'REINDEX INDEX town_name');
$c->sync;
$c->everywhere_is("SELECT indisvalid FROM pg_index WHERE indexrelid = 'town_name'::regclass", 't', 'the adjusted function repairs the index');
$c->everywhere_is("SET enable_seqscan = off; SELECT n FROM town WHERE plain(name) = 'a'", '1', 'which has the row');

done_testing();
