# Builds purge_worker.c, which stands for another extension's background worker.
package MtmPurgeWorker;

use strict;
use warnings;

use Exporter 'import';
use File::Basename qw(dirname);

our @EXPORT = qw(build_purge_worker preload_purge_worker);

sub build_purge_worker
{
	my ($pg_config, $dir) = @_;
	chomp(my $headers = qx('$pg_config' --includedir-server));
	system('cc', qw(-shared -fPIC -D_GNU_SOURCE), "-I$headers", dirname(__FILE__) . '/purge_worker.c', '-o', "$dir/purge_worker.so") == 0
		or die 'purge_worker.c does not compile';
	chmod 0755, "$dir/purge_worker.so";
	return "$dir/purge_worker.so";
}

# From the node's next start on.  Four of the ten tokens have expired.
sub preload_purge_worker
{
	my ($c, $node) = @_;
	build_purge_worker($ENV{PG_CONFIG} // 'pg_config', $c->{dir});
	$c->query($node, $_) for 'ALTER SYSTEM SET shared_preload_libraries = multimaster, purge_worker',
		"ALTER SYSTEM SET dynamic_library_path = '\$libdir:$c->{dir}'",
		'CREATE TABLE tokens (id serial PRIMARY KEY, expired bool)', 'INSERT INTO tokens (expired) SELECT generate_series(1, 10) <= 4';
	$c->sync;
	return;
}

1;
