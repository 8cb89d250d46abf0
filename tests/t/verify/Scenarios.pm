# Plants the differences of scenarios.txt, and checks what "mtm cluster verify" says about them.
package Scenarios;

use strict;
use warnings;

use Exporter 'import';
use File::Basename qw(dirname);
use JSON::PP;
use List::Util qw(any);
use Test::More;

use MtmCommand qw(slurp);
use MtmServer qw(pg_program run_as_server);

our @EXPORT = qw(scenarios setup_script change_script unreplicated verify_json reported_ok is_same);

sub scenarios
{
	my ($mode) = @_;
	my @scenarios;
	for my $text (grep { !/^#/ } split /\n\n+/, slurp(dirname(__FILE__) . '/scenarios.txt'))
	{
		next if $text =~ /^: synchronous/ && $mode ne 'synchronous';
		my $name = sprintf 's%03d', scalar @scenarios;
		$text =~ s/@/$name/g;
		$text =~ s/^TABLE$/CREATE TABLE t (id int PRIMARY KEY, v text);/m;
		push @scenarios, {
			name => $name,
			dumped => scalar($text !~ /^:.*not dumped/),
			setup => join("\n", $text =~ /^(\w.*)/mg),
			change => join("\n", $text =~ /^! (.*)/mg),
			expected => [ $text =~ /^= (.*)/mg ]
		};
	}
	return @scenarios;
}

sub setup_script
{
	my (@scenarios) = @_;
	return join "\n", 'CREATE ROLE alice; CREATE ROLE bob;',
		map { "CREATE SCHEMA $_->{name}; SET search_path = $_->{name};\n$_->{setup}" } @scenarios;
}

sub change_script
{
	my (@scenarios) = @_;
	return join "\n", map { "SET search_path = $_->{name};\n$_->{change}" } @scenarios;
}

# Runs a psql script on a node that is started without the library
sub unreplicated
{
	my ($c, $node, $script) = @_;
	my @pg_ctl = (pg_program('pg_ctl'), '-w', '-s', '-D', $c->data_directory($node));
	$c->sync;
	$c->stop($node);
	run_as_server(@pg_ctl, '-o', "-c shared_preload_libraries=''", '-l', "$c->{dir}/alone", 'start');
	$c->script($node, $script);
	run_as_server(@pg_ctl, 'stop');
	$c->start($node);
	$c->wait_online or die "node $node did not come back";
	return;
}

# The command's report, with its exit code and, as "lines", the differences
sub verify_json
{
	my ($c, @arguments) = @_;
	my ($code, $text) = $c->mtm(qw(cluster verify --quiet --json --max-rows 1000), @arguments);
	my $report = eval { decode_json($text) } or die "exit code $code, and no JSON: $text";
	my @lines = map { +{ %$_, text => join(' ', $_->{name}, $_->{key} // ()) . ": $_->{detail}" } }
		grep { $_->{verdict} eq 'differs' && defined $_->{detail} } @{ $report->{results} };
	return { %$report, code => $code, text => $text, lines => \@lines };
}

sub is_same
{
	my ($c, $name, @arguments) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $text) = $c->mtm(qw(cluster verify --quiet), @arguments);
	return like("$code $text", qr/\A0 The nodes are the same/, $name);
}

# Every expected line is there and blames the scenario's node, and nothing else is reported
sub reported_ok
{
	my ($report, @scenarios) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my %explained;
	for my $scenario (grep { @{ $_->{expected} } } @scenarios)
	{
		my @lines = grep { $_->{text} =~ /$scenario->{name}/ && "@{ $_->{odd_nodes} }" eq $scenario->{node} } @{ $report->{lines} };
		$explained{$_} = 1 for @lines;
		for my $expected (@{ $scenario->{expected} })
		{
			ok((any { index($_->{text}, $expected) >= 0 } @lines), "$scenario->{name}: $expected") or diag(map { "$_->{text}\n" } @lines);
		}
	}
	return is(join("\n", map { $_->{text} } grep { !$explained{$_} } @{ $report->{lines} }), '', 'nothing else is reported');
}

1;
