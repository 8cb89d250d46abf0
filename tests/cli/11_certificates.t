# mtm reads certificates with libcrypto.  The openssl program is the reference.
use strict;
use warnings;

use File::Temp qw(tempdir);
use JSON::PP;
use MtmCli;
use Test::More;

my $dir = tempdir(CLEANUP => 1);

sub shell
{
	my $output = qx(exec 2>&1; cd '$dir' && $_[0]);
	die "$_[0]: $output" if $? != 0;
	return $output;
}

mtm_ok('a CA whose validity ends after 2049', 'cert', 'init-ca', $dir, '--days', 12000);
mtm_ok('a server', 'cert', 'issue', $dir, 'db', map { ('--host', $_) } qw(db.example 127.0.0.1 ::1));
mtm_ok('rotation reads its names', 'cert', 'rotate', $dir, 'db');
shell(q{openssl req -x509 -key db.key -days 90 -subj '/O=A, B/CN=notAfter=never' -out odd.crt});
shell('openssl x509 -in db.crt -outform DER -out der.crt; cat db.key db.crt ca.crt > chain.crt');
shell('head -c 300 db.crt > truncated.crt; cp db.key key.crt; : > empty.crt; mkdir directory.crt');

my ($code, $json) = do { local $ENV{PATH} = '/nowhere'; mtm('cert', 'list', $dir, '--json') };
my %listed = map { $_->{certificate} => $_ } @{ decode_json($json) };

foreach my $name (qw(ca db odd der chain))
{
	my $x509 = "openssl x509 -noout -in $name.crt -inform " . ($name eq 'der' ? 'DER' : 'PEM');
	my ($subject) = shell("$x509 -subject -nameopt RFC2253") =~ /=(.*)/;
	my ($names) = shell("$x509 -ext subjectAltName") =~ /\n +(.*)/;
	my ($end) = shell("$x509 -enddate -dateopt iso_8601") =~ /=(.*)Z/;

	is_deeply([ @{ $listed{"$name.crt"} }{qw(subject names expires state)} ],
		[ $subject, $names // '', "$end UTC", 'ok' ], "$name.crt is read without running openssl");
}
is($listed{'db.crt'}{names}, 'DNS:db.example, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1', 'rotation kept the names');
like($listed{"$_.crt"}{state}, qr/is not a certificate/, "$_.crt is reported") foreach qw(truncated key empty directory);
is($code, 4, 'unreadable certificates set the exit code');

# While a CA is being replaced, a node must trust both.
mtm_ok('a second CA', 'cert', 'init-ca', "$dir/new");
shell('mkdir data; touch data/PG_VERSION');
for my $case ([ issue => 'cat ca.crt new/ca.crt' ], [ rotate => 'cat new/ca.crt ca.crt' ], [ rotate => 'head -c -1 ca.crt' ])
{
	shell("$case->[1] > data/root.crt");
	mtm_ok("@$case", 'cert', $case->[0], "$dir/new", 'db', '--install', "$dir/data");
	is(shell('openssl verify -trusted data/root.crt db.crt data/server.crt; grep -c BEGIN data/root.crt'),
		"db.crt: OK\ndata/server.crt: OK\n2\n", 'root.crt has each CA once');
}

done_testing();
