# What is refused before anything is made or touched.
use strict;
use warnings;

use IO::Socket::INET;
use MtmCli;
use Test::More;

my $dir = scratch_name();

# A directory that is not a sandbox is never touched.
mkdir $dir or die;
open(my $fh, '>', "$dir/precious") or die;
close $fh;
foreach my $verb (['destroy'], ['start'], ['stop'], ['status'], ['uri'], [ 'kill', '1' ])
{
	my ($name, @rest) = @$verb;

	mtm_fails("$name of a directory that is no sandbox", 6, qr/is not a sandbox: it has no file sandbox\.conf/,
		'sandbox', $name, $dir, @rest);
	mtm_fails("$name of nothing", 2, qr/\Q$dir\E-none: No such file/, 'sandbox', $name, "$dir-none", @rest);
	mtm_fails("$name of a file", 2, qr/is not a directory/, 'sandbox', $name, "$dir/precious", @rest);
}
mtm_fails('create in a directory that is not empty', 6, qr/is not empty/, 'sandbox', 'create', $dir);
mtm_fails('create over a file', 6, qr/exists and is not a directory/, 'sandbox', 'create', "$dir/precious");
mtm_fails('create below a file', 2, qr/precious\/none\/x cannot be used: Not a directory/,
	'sandbox', 'create', "$dir/precious/none/x");
ok(-e "$dir/precious", 'the file is still there');

# A damaged marker
open($fh, '>', "$dir/sandbox.conf") or die;
print $fh "version = 1\nnodes = many\n";
close $fh;
mtm_fails('damaged sandbox.conf', 2, qr/sandbox\.conf is damaged/, 'sandbox', 'destroy', $dir);
open($fh, '>', "$dir/sandbox.conf") or die;
print $fh "version = 99\nnodes = 3\nport = 7610\ndatabase = mydb\npgbin = /nonexistent\n";
close $fh;
mtm_fails('sandbox.conf written by another version', 2, qr/written by another version/, 'sandbox', 'destroy', $dir);

# Numbers of nodes
open($fh, '>', "$dir/sandbox.conf") or die;
print $fh "version = 1\nnodes = 3\nport = $BASE_PORT\ndatabase = mydb\npgbin = /nonexistent\n";
close $fh;
foreach my $bad ('0', '4', 'x', '-1', '1.5')
{
	mtm_fails("node $bad of 3", 1, qr/there is no node "\Q$bad\E".*Its nodes are 1 to 3/s,
		'sandbox', 'uri', $dir, '--', $bad);
}
mtm_fails('create where a sandbox is', 6, qr/is a sandbox already.*mtm sandbox destroy/s, 'sandbox', 'create', $dir);

# The servers would be root's
SKIP:
{
	skip 'needs root', 6 unless $> == 0;
	mtm_fails('start as root of a directory of root', 6, qr/PostgreSQL does not run as root/, 'sandbox', 'start', $dir);
	mtm_fails('destroy of a directory of root', 6, qr/PostgreSQL does not run as root/, 'sandbox', 'destroy', $dir);
}
ok(-e "$dir/precious", 'the file is still there');

# Names
my $long = '/tmp/' . 'x' x 90;
mtm_fails('name too long for a socket', 2, qr/too long: the path of a socket.*Choose a shorter name/s,
	'sandbox', 'create', $long);
ok(!-e $long, 'nothing was made');
mtm_fails('name with a quote', 2, qr/has a quote, a backslash or a control character/, 'sandbox', 'create', "/tmp/a\"b");
mtm_fails('name with a line break', 2, qr/has a quote, a backslash or a control/, 'sandbox', 'create', "/tmp/a\nb");

# Programs
my $new = scratch_name();
mtm_fails('pgbin without PostgreSQL', 2, qr/no program initdb in \/usr\/include \(from --pgbin\)/,
	'sandbox', 'create', $new, '--pgbin', '/usr/include');
{
	local $ENV{PGBIN} = '/nonexistent';
	mtm_fails('$PGBIN without PostgreSQL', 2, qr/no program initdb in \/nonexistent \(from \$PGBIN\)/,
		'sandbox', 'create', $new);
}
{
	local $ENV{PATH} = '/nonexistent';
	delete local $ENV{PGBIN};
	mtm_fails('no pg_config', 2, qr/there is no pg_config in the path.*--pgbin or \$PGBIN/s, 'sandbox', 'create', $new);
}

# An old PostgreSQL
my $old = scratch_name();
mkdir $old or die;
foreach my $program ('initdb', 'pg_ctl', 'postgres')
{
	open($fh, '>', "$old/$program") or die;
	print $fh "#!/bin/sh\necho 'postgres (PostgreSQL) 13.2'\n";
	close $fh;
	chmod 0755, "$old/$program";
}
mtm_fails('PostgreSQL 13', 2, qr/is "postgres \(PostgreSQL\) 13\.2"; multimaster needs PostgreSQL 15/,
	'sandbox', 'create', $new, '--pgbin', $old);

# Ports
my $busy = IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $BASE_PORT + 1, Listen => 1, ReuseAddr => 1)
  or die "port: $!";
mtm_fails('busy port', 2,
	qr/port @{[$BASE_PORT + 1]} of 127\.0\.0\.1, for node 2, cannot be used: Address already in use.*--port/s,
	'sandbox', 'create', $new, '--port', $BASE_PORT);
close $busy;

# A place that the servers' user cannot reach
SKIP:
{
	skip 'needs root', 4 unless $> == 0;
	my $closed = scratch_name();

	mkdir $closed, 0700 or die;
	mtm_fails('create below a closed directory', 2, qr/the user postgres, which runs the servers, cannot access/,
		'sandbox', 'create', "$closed/sb", '--port', $BASE_PORT);
	ok(!-e "$closed/sb", 'nothing is left');
}

# Password files that are not text
for my $case ([ 'UTF-16', "\xFF\xFEa\0b\0", qr/UTF-16/ ], [ 'UTF-16 without a mark', "a\0b\0", qr/zero bytes/ ],
	[ 'binary', "a\x01b\n", qr/control characters/ ], [ 'CR inside a', "a\rb", qr/control characters/ ], [ 'huge', 'a' x 70000, qr/larger than/ ])
{
	open my $file, '>', "$dir/secret" or die $!;
	print $file $case->[1];
	close $file or die $!;
	mtm_fails("$case->[0] password for @$_[0, 1]", 2, $case->[2], @$_, '--password-file', "$dir/secret")
	  for [ qw(cluster create), "a=host=$dir dbname=shop" ],
	  [ qw(node run --host 127.0.0.1 --peers 127.0.0.1 --port), $BASE_PORT, '--dir', $new ];
}
ok(!-e $new, 'nothing was made');

done_testing();
