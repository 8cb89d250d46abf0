# Runs the remedies of "mtm status" as they are printed.
#
#	my $problem = await_problem($c, 'draining', node => 2);
#	follow_remedy($c, 'draining', node => 2);
#
# Options of both:
#
#	node => N		the node that the problem concerns; any by default
#	ask => N		the node to which "mtm status" connects; 1 by default
#	status => [...]	the options of "mtm status" instead, for servers that are no MtmCluster; $c is then undef
#
# Further options of follow_remedy():
#
#	field => NAME	"to_replace" or "if_lost" instead of "remedy"
#	fill => {...}	values for placeholders.  DATADIR is the node's data directory by default.
#	on => N			where SQL runs, a node or a connection string; the problem's node by default
#	first => sub	what the remedy asks for in words, such as fixing the cause; runs before the commands
#	between => sub	runs after each command, with its text
#	environment => TEXT	assignments of variables, in the shell's syntax, for the mtm commands
#	stays => 1		the problem reports past events, or the command only limits the damage
#	exit => CODE	the exit code of "mtm status" afterwards, if the test leaves another problem; undef for any
#
# lint/problem_codes.t requires a call of follow_remedy() for each code whose remedy has a command.
package MtmRemedy;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use File::Basename qw(dirname);
use JSON::PP;
use Test::More;

use MtmCluster;
use MtmCommand ();
use MtmLogs qw(open_logs);
use MtmWait;

our @EXPORT = qw(await_problem follow_remedy status_exit_code);

my $mtm = $ENV{MTM} // abs_path(dirname(__FILE__) . '/../../cli/mtm');
my $SQL = qr/SELECT|ALTER|DROP|REINDEX|ROLLBACK|VACUUM/;

# The exit code of "mtm status", its problems with that code, and all of them
sub _status
{
	my ($c, $code, $options) = @_;
	my ($exit, $json) = MtmCluster::run_program('sh', '-c', '"$@" 2>/dev/null', 'sh', $mtm, 'status', '--json',
		@{ $options->{status} // [ '-d', $c->uri($options->{ask} // 1) ] });
	my $all = (eval { decode_json($json) } // { problems => [] })->{problems};

	# With MTM_TEST_AWAY, the node that is away does not count
	my $away = defined $c && $c->away_node;
	$exit = 0 if $away && $exit == 4 && !grep { $_->{severity} ne 'notice' && ($_->{node} // 0) != $away } @$all;
	return ($exit, [ grep { $_->{code} eq $code && (!$options->{node} || ($_->{node} // 0) == $options->{node}) } @$all ], $all);
}

sub status_exit_code { my ($c) = @_; return (_status($c, '', {}))[0]; }

# Waits for the problem, and returns it as "mtm status --json" prints it.  Dies if it does not appear.
sub await_problem
{
	my ($c, $code, %options) = @_;
	my ($found, $all);

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(poll_until(sub { (undef, $found, $all) = _status($c, $code, \%options); return scalar @$found }), "the status reports $code")
	  or die "instead: " . encode_json($all) . "\n";
	return $found->[0];
}

# A command is in double quotes, or it ends the remedy, where it follows a colon or stands alone.
sub _commands
{
	my ($remedy) = @_;
	my $last = $remedy =~ s/(?:^|: )((?:mtm|$SQL) .*)$//s ? $1 : undef;

	return ($remedy =~ /"((?:mtm|$SQL) [^"]*)"/g, $last // ());
}

sub _run
{
	my ($c, $command, $on, $environment) = @_;

	return MtmCommand::psql($on =~ /^\d+$/ ? $c->uri($on) : $on, $command) if $command =~ /^$SQL /;

	# Without a terminal, a question is answered by repeating the command as its hint says.
	my @result;
	for my $line ($command, "$command --yes")
	{
		@result = MtmCluster::run_program('sh', '-c', "mtm() { $environment \"\$0\" \"\$@\"; }; $line </dev/null", $mtm);
		last if $result[1] !~ /confirmation is required, but there is no terminal/;
	}
	open_logs();
	return @result;
}

# Runs each command of the problem's remedy.  They must succeed, the problem must disappear, "mtm status" must exit
# with 0, and the nodes must be equal.  Returns what the commands printed.
sub follow_remedy
{
	my ($c, $code, %options) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $problem = await_problem($c, $code, %options);
	my $node = $problem->{node} // $options{ask} // 1;
	my $remedy = $problem->{ $options{field} // 'remedy' } // '';
	my %fill = (defined $c ? (DATADIR => "$c->{dir}/node$node") : (), %{ $options{fill} // {} });
	my @commands = _commands($remedy);
	my $expected = exists $options{exit} ? $options{exit} : 0;
	my ($output, $exit, $left, $all) = ('');

	ok(scalar @commands, "$code: the remedy has a command") or diag($remedy);
	$options{first}->() if $options{first};
	for my $command (@commands)
	{
		$command =~ s/(?<![\w\/])\Q$_\E(?![\w\/])/$fill{$_}/g for keys %fill;
		my ($result, $text) = _run($c, $command, $options{on} // $node, $options{environment} // '');
		is($result, 0, "$code: " . ($command =~ s/ (?:-d|--dir|--sandbox) .*//sr)) or diag("$command\n$text");
		$output .= $text;
		$options{between}->($command) if $options{between};
	}
	ok(poll_until(sub { ($exit, $left, $all) = _status($c, $code, \%options); return ($options{stays} || !@$left) && $exit == ($expected // $exit) }),
		"$code: the problem is gone") or diag("exit code $exit: " . encode_json($all));
	$c->compare_nodes if defined $c && defined $expected && $expected == 0 && !$c->away_node;
	return $output;
}

1;
