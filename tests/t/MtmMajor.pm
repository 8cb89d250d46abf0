# For tests of major upgrades.  MTM_TEST_NEW_PGBIN names the programs of a later version of
# PostgreSQL that has this build of the extension; "make major" provides them.
package MtmMajor;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

use MtmCommand;

our @EXPORT = qw($new_pgbin $new_version upgrade_words upgrade_ok cluster_ok version_of);

our $new_pgbin = $ENV{MTM_TEST_NEW_PGBIN} or die "MTM_TEST_NEW_PGBIN is not set; use tests/run\n";
our ($new_version) = `$new_pgbin/postgres --version` =~ /(\d+)/;

sub upgrade_words
{
	my ($c, $node, @more) = @_;
	return ('node', 'upgrade', '--dir', "$c->{dir}/node$node", '--pgbin', $new_pgbin, '--sandbox', $c->{dir}, '--yes', @more);
}

sub version_of
{
	my ($c, $node) = @_;
	return $c->query($node, "SELECT current_setting('server_version_num')::int / 10000");
}

sub upgrade_ok
{
	my ($c, $node, @more) = @_;
	my $text = mtm_ok("upgrade of node $node", upgrade_words($c, $node, @more));
	is(version_of($c, $node), $new_version, "node $node runs the new version") or die "cannot continue\n";
	ok(!-e "$c->{dir}/node$node.upgrade", 'the working directory is gone');
	return $text;
}

sub cluster_ok
{
	my ($c, @words) = @_;
	return mtm_ok("cluster @words", 'cluster', @words, '--sandbox', $c->{dir});
}

1;
