# Finds the process that grants and lends sequence values in the test's database.
package SequenceWorker;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(sequence_worker);

# Outside the home, the worker runs only on a node that has recently drawn values
sub sequence_worker
{
	my ($c, $node) = @_;
	return $c->query($node, q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster sequences'
		AND (datname = current_database() OR application_name = 'multimaster in ' || current_database())})
	  || die "node $node has no sequence worker";
}

1;
