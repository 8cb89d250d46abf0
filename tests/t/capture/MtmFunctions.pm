# Compiles functions.c.
package MtmFunctions;

use strict;
use warnings;

use Exporter 'import';
use File::Basename qw(dirname);
use MtmServer qw(short_tempdir);

our @EXPORT = qw(build_library);

# Returns the path of the library.  The arguments are options for the compiler.
sub build_library
{
	my (@options) = @_;
	my $library = short_tempdir() . '/functions.so';
	chomp(my $headers = qx(pg_config --includedir-server));
	system('cc', '-shared', '-fPIC', '-D_GNU_SOURCE', @options, "-I$headers", dirname(__FILE__) . '/functions.c', '-o', $library) == 0
	  or die 'the compiler failed';
	return $library;
}

1;
