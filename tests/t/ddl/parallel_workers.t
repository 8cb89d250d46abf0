# DDL on a table that is large enough for parallel workers.  They take table locks of their own, so on the other nodes they meet
# the lock that is held there for the same statement.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

for my $kind ([ mode => 'eventual' ], [ consistency => 'strict' ])
{
	my $c = MtmCluster->new(@$kind, nodes => 2,
		set => [ 'log_min_messages=debug1',
			map { "$_=0" } qw(min_parallel_table_scan_size min_parallel_index_scan_size parallel_setup_cost parallel_tuple_cost) ]);
	my $s = $c->session(1);

	$s->query($_) for "SET statement_timeout = '$TIMEOUT s'", 'CREATE TABLE t (id int NOT NULL, parent int, v int)',
		'INSERT INTO t SELECT g, g, g FROM generate_series(1, 2000) g';
	is($s->state($_), '', "$kind->[1]: $_")
		for 'ALTER TABLE t ADD PRIMARY KEY (id)', 'CREATE INDEX ON t (parent)', 'CREATE INDEX CONCURRENTLY ON t (v)',
		'ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES t', 'ALTER TABLE t ALTER v TYPE bigint',
		'BEGIN; ALTER TABLE t ADD w int; CREATE MATERIALIZED VIEW m AS SELECT sum(v) FROM t; CREATE INDEX ON t (w); COMMIT',
		'REFRESH MATERIALIZED VIEW m', 'REINDEX TABLE t', 'REINDEX TABLE CONCURRENTLY t', 'CLUSTER t USING t_pkey', 'VACUUM FULL t',
		'VACUUM (PARALLEL 2) t';
	$c->everywhere_is("SELECT count(*), (TABLE m) FROM pg_index WHERE indrelid = 't'::regclass AND indisvalid", '4|2001000', 'the result');
	like($c->log(2), qr/starting background worker process "parallel worker/, 'the other node has used parallel workers');
	$s->close;
	$c->destroy;
}

done_testing();
