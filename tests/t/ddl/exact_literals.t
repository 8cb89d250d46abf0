# A partition bound that calls a function is replicated as a literal.  The session's output settings must not change its value.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2);
my $s = $c->session(1);
my $time = '2040-01-02 00:00:00+00';

# India's abbreviation, IST, is read as Israel's.
$s->query($_) for q(SET extra_float_digits = 0; SET DateStyle = 'SQL, DMY'; SET TimeZone = 'Asia/Kolkata'),
  'CREATE TABLE t (f float8, at timestamptz) PARTITION BY RANGE (f, at)', 'BEGIN',
  "CREATE TABLE computed PARTITION OF t FOR VALUES FROM (MINVALUE, MINVALUE) TO (float8div(1, 3), timestamptz('$time'))";
is($s->query('SHOW DateStyle'), 'SQL, DMY', 'the transaction keeps its settings');
$s->query('COMMIT');
$c->everywhere_is("SET TimeZone = 'UTC'; SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE relname = 'computed'",
	"FOR VALUES FROM (MINVALUE, MINVALUE) TO ('0.3333333333333333', '$time')", 'the bound is exact');

done_testing();
