# What a release offers to its users, as a list of items with what each is like: taken
# from a running cluster and from the release's own help and reference, so that
# nothing is forgotten.  A later release must have every item, and alike.
#
#	my $offered = surface_sql($c, $node, 'mtm');	# functions, relations, columns, types, privileges
#	... surface_calls, surface_settings, surface_http, surface_help, surface_exit_codes
#	compare($old, $new, 'name of the test');
package MtmSurface;

use strict;
use warnings;

use Exporter 'import';
use JSON::PP;
use Test::More;

use MtmCluster ();
use MtmHttp;

our @EXPORT = qw(surface_sql surface_calls surface_settings surface_values surface_http surface_help surface_exit_codes compare);

my $NOWHERE = '/proc/nowhere';

sub compare
{
	my ($old, $new, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @bad = grep { ($new->{$_} // 'missing') ne $old->{$_} } sort keys %$old;

	cmp_ok(scalar(keys %$old), '>', 4, "$name: " . keys(%$old) . ' items');
	return is(scalar(@bad), 0, 'all there, and alike') || diag(map { "$_\n  was: $old->{$_}\n  is:  " . ($new->{$_} // 'missing') . "\n" } @bad);
}

# One item per row: name, tab, what it is like
sub _rows
{
	my ($c, $node, $sql) = @_;
	my ($rows, $error) = $c->try($node, $sql);
	die "$sql: $error" if $error ne '';
	return { map { /^([^\t]*)\t(.*)$/s ? ($1 => $2) : die "row \"$_\"" } split /\n/, $rows };
}

sub surface_sql
{
	my ($c, $node, $schema) = @_;
	return _rows($c, $node, <<"SQL");
SELECT 'function ' || oid::regprocedure || E'\\t' || concat_ws(' ', prokind::text, pg_get_function_arguments(oid), '->',
		pg_get_function_result(oid), provolatile::text, proisstrict, prosecdef,
		(SELECT 'public' FROM aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE grantee = 0 LIMIT 1))
	FROM pg_proc WHERE pronamespace = '$schema'::regnamespace
UNION ALL
SELECT 'relation ' || oid::regclass || E'\\t' || relkind::text || ' ' ||
		coalesce((SELECT string_agg(grantee::regrole || ': ' || privilege_type, ', ' ORDER BY grantee::regrole::text, privilege_type)
			FROM aclexplode(relacl) WHERE grantee <> relowner), '')
	FROM pg_class WHERE relnamespace = '$schema'::regnamespace AND relkind IN ('r', 'v', 'c', 'S')
UNION ALL
SELECT 'column ' || attrelid::regclass || '.' || attname || E'\\t' || concat_ws(' ', attnum, format_type(atttypid, atttypmod), attnotnull)
	FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid
	WHERE relnamespace = '$schema'::regnamespace AND relkind IN ('r', 'v', 'c') AND attnum > 0 AND NOT attisdropped
UNION ALL
SELECT 'schema $schema' || E'\\t' || (SELECT string_agg(grantee || ' ' || privilege_type, ',' ORDER BY grantee, privilege_type) FROM aclexplode(nspacl) WHERE grantee <> nspowner)
	FROM pg_namespace WHERE nspname = '$schema' AND nspacl IS NOT NULL
SQL
}

my %value = (integer => 99, bigint => 0, text => "'nothing'", 'text[]' => "'{}'", 'integer[]' => "'{1}'", 'bigint[]' => "'{}'", interval => "'100 ms'",
	bytea => "''", name => "'nobody'", regclass => "'pg_catalog.pg_class'", oid => 1, xid => "'3'", boolean => 'true',
	'regclass[]' => "'{pg_catalog.pg_class}'", 'timestamp with time zone' => "'2020-01-01'", tid => "'(0,1)'", json => "'[]'", jsonb => "'[]'",
	anyelement => 1, uuid => 'pg_catalog.gen_random_uuid()');

# Every function is called, every relation read; what comes of it: columns, or the SQLSTATE
sub surface_calls
{
	my ($c, $node, $schema) = @_;
	# those that a transaction block refuses; it says 25001 there
	my $alone = 'init_cluster|node_create|add_referee|add_node|alter_node|drop_node';
	my %calls = map { my ($what, $call) = /^(.*)\t(.*)$/; ($what => $call) } split /\n/, $c->query($node, <<"SQL");
SELECT p.oid::regprocedure || E'\\t' || CASE prokind WHEN 'p' THEN 'CALL ' ELSE 'SELECT * FROM ' END || '$schema.' || quote_ident(proname) || ' ' ||
		coalesce((SELECT string_agg(t::regtype::text, ',' ORDER BY n) FROM unnest(proargtypes) WITH ORDINALITY a(t, n)), '')
	FROM pg_proc p WHERE pronamespace = '$schema'::regnamespace AND prorettype <> 'trigger'::regtype
UNION ALL
SELECT relname || E'\\t' || 'TABLE $schema.' || quote_ident(relname) FROM pg_class WHERE relnamespace = '$schema'::regnamespace AND relkind IN ('r', 'v')
SQL
	my $file = "$c->{dir}.calls.sql";
	open my $f, '>', $file or die "$file: $!";
	print $f "SET statement_timeout = '10s';\n";
	for my $what (sort keys %calls)
	{
		(my $sql = $calls{$what}) =~ s{^((?:CALL|SELECT \* FROM) \S+) (.*)$}{ "$1(" . join(', ', map { $value{$_} // die "no value of type $_ for $what\n" } split /,/, $2) . ')' }e;
		print $f "\\echo --- $what\nBEGIN;\n$sql;\n\\echo = :SQLSTATE\nROLLBACK;\n";
		# not in a transaction: it finds what is wrong with the arguments, if it has any
		print $f "\\echo --- $what, alone\n$sql;\n\\echo = :SQLSTATE\n" if $sql =~ /^SELECT \* FROM \w+\.(?:$alone)\(.+\)/;
	}
	close $f;
	my (undef, $text) = MtmCluster::run_program('psql', '-XAq', '-P', 'footer=off', '-d', $c->uri($node), '-f', $file);
	my %result;
	while ($text =~ /^--- (.*?)\n(.*?)^= (\S+)$/gms)
	{
		my ($what, $said, $state) = ($1, $2, $3);
		my ($columns) = grep { !/^psql:|^[A-Z]+: / } split /\n/, $said;
		$result{"call of $what"} = $state eq '00000' ? "columns $columns" : "SQLSTATE $state";
	}
	is(scalar(grep { !/, alone$/ } keys %result), scalar(keys %calls), "$schema: every function was called, every relation read") or diag($text);
	return \%result;
}

sub surface_settings
{
	my ($c, $node) = @_;
	return _rows($c, $node, q{SELECT name || E'\t' || concat_ws(' ', vartype, unit, context) FROM pg_settings WHERE name LIKE 'multimaster.%'});
}

# Values that the release takes: the ends of the range, every word, the default
sub surface_values
{
	my ($c, $node) = @_;
	my @values = map { [ split /\t/, $_, 2 ] } split /\n/, $c->query($node, q{
		SELECT name || E'\t' || v FROM pg_settings, unnest(ARRAY[boot_val, min_val, max_val] || enumvals || CASE vartype WHEN 'bool' THEN '{on,off}'::text[] END) v
		WHERE name LIKE 'multimaster.%' AND context <> 'internal' AND v IS NOT NULL});
	return \@values;
}

# Keys of a JSON document, with their places; lists count as one element
sub _keys
{
	my ($at, $value) = @_;
	return map { ("$at.$_", _keys("$at.$_", $value->{$_})) } keys %$value if ref $value eq 'HASH';
	return map { _keys("$at\[]", $_) } @$value if ref $value eq 'ARRAY';
	return ();
}

# Paths and parameters that the release's own reference names.  What a path answers
# depends on who leads, so the nodes' answers are taken together.
sub surface_http
{
	my ($c, $reference) = @_;
	open my $f, '<', $reference or die "$reference: $!";
	my $text = do { local $/; <$f> };
	my %paths = map { $_ => 1 } '/', '/page.css', '/no-such-path', $text =~ m{`(/[a-z][a-z-]*)`}g;
	my %parameters = map { $_ => 1 } '', map { "?$_" } $text =~ /\b((?:lag|mode|minutes)=\w+)`/g;
	my %result;

	for my $path (sort keys %paths)
	{
		for my $parameter (sort keys %parameters)
		{
			my @answers = map { http_get($c->http_port($_), "$path$parameter") } $c->nodes;
			$result{"GET $path$parameter"} = join ' ', (sort map { $_->{status} } @answers), $answers[0]{header}{'content-type'} // 'no type';
			next if $parameter ne '';
			for my $answer (@answers)
			{
				if ($path eq '/metrics')
				{
					$result{"metric $2"} = $3 while $answer->{body} =~ /^# (TYPE) (\S+) (\S+)$/gm;
					# by their names: values and states come and go
					$result{"sample $1\{" . join(',', $2 =~ /(\w+)="/g) . '}'} = 'there' while $answer->{body} =~ /^(\w+)\{(.*?)\} /gm;
				}
				elsif (($answer->{header}{'content-type'} // '') =~ /json/)
				{
					$result{"$path$_"} = 'there' for _keys('', decode_json($answer->{body}));
				}
			}
		}
	}
	my $html = http_get($c->http_port(1), '/', accept => 'text/html');
	$result{'GET / by a browser'} = "$html->{status} $html->{header}{'content-type'}";
	return \%result;
}

# --- the command mtm -------------------------------------------------------

# command => { arguments => [...], options => { name => value's name or '' } }, from the help
sub _commands
{
	my ($mtm) = @_;
	my (undef, $text) = MtmCluster::run_program($mtm, 'help', '--markdown');
	my %commands;

	while ($text =~ /^## mtm (.*?)\n(.*?)(?=^## |\z)/gms)
	{
		my ($command, $section) = ($1, $2);
		my ($usage) = $section =~ /^```\nmtm \Q$command\E ?(.*?)\n```/ms or next;
		my %short = map { /^(-\w), (--[\w-]+)/ ? ($2 => $1) : () } $section =~ /^\| `(-[^`]*)`/gm;
		my %options = map { /^(--[\w-]+)(?: (.*))?$/ ? ($1 => $2 // '') : () } $usage =~ /\[(--[^\]]*)\]/g;
		$options{ $short{$_} } = $options{$_} for keys %short;
		my @arguments = grep { /^\[?[A-Z]/ } $usage =~ s/\[--[^\]]*\](?:\.\.\.)?//gr =~ /\S+/g;
		$commands{$command} = { arguments => \@arguments, options => \%options };
	}
	return \%commands;
}

# What an option takes that the help calls that
sub _sample
{
	my ($command, $name) = @_;
	return $command eq 'cluster uri' ? 'libpq' : 'json' if $name eq 'FORMAT';
	return $command =~ /^proxy/ ? 'session' : 'fast' if $name eq 'MODE';
	return 'strict' if $name eq 'LEVEL';
	return $name eq 'SIGNAL' ? 'KILL' : 1;
}

# Options and exit codes of the release whose mtm $reference is, tried with $mtm
sub surface_help
{
	my ($reference, $mtm) = @_;
	my $commands = _commands($reference);
	my %result;

	for my $command (sort keys %$commands)
	{
		my $options = $commands->{$command}{options};
		# those before the one that no command has are taken, or complained of first
		for my $long (0, 1)
		{
			my @all = grep { $long == /^--/ } sort keys %$options or next;
			my (undef, $text) = MtmCluster::run_program($mtm, (split ' ', $command),
				(map { $options->{$_} eq '' ? $_ : ($_, _sample($command, $options->{$_})) } @all), '--no-such-option');
			$result{"mtm $command @all"} = $text =~ /error: .*--no-such-option/ ? 'taken' : "refused: $text";
		}
		# nothing can be reached, nothing can be made: it says what is wrong
		my @arguments = map { /DIR/ ? $NOWHERE : /NODE/ ? 99 : /SHELL/ ? 'bash' : /COMMAND/ ? 'status' : 'x' } grep { !/^\[/ } @{ $commands->{$command}{arguments} };
		my ($code) = MtmCluster::run_program($mtm, (split ' ', $command), @arguments, ($options->{'--dbname'} ? ('-d', "host=$NOWHERE") : ()),
			($options->{'--timeout'} ? ('-t', 2) : ()));
		$result{"exit code of mtm $command @arguments, nothing there"} = $code;
		($code) = MtmCluster::run_program($mtm, (split ' ', $command), ('x') x 9);
		$result{"exit code of mtm $command with too many arguments"} = $code;
	}
	my (undef, $codes) = MtmCluster::run_program($mtm, qw(help exit-codes --markdown));
	# The numbers are the interface; their descriptions may be reworded.
	$result{"exit code $1"} = 'documented' while $codes =~ /^\| (\d+) \| .+ \|$/gm;
	return \%result;
}

# Everything that only looks, on a cluster as it is now: exit codes, and keys of what is printed
sub surface_exit_codes
{
	my ($reference, $mtm, $c, $state) = @_;
	my $commands = _commands($reference);
	my %result;

	for my $command (sort grep { $commands->{$_}{options}{'--format'} } keys %$commands)
	{
		my ($arguments, $options) = @{ $commands->{$command} }{qw(arguments options)};
		my ($code, $text) = MtmCluster::run_program('sh', '-c', '"$@" 2>/dev/null', 'sh', $mtm, (split ' ', $command),
			(map { /^DIR/ ? $c->{dir} : () } @$arguments), ($options->{'--sandbox'} ? ('--sandbox', $c->{dir}) : ()),
			(exists $options->{'--json'} ? '--json' : ()), ($options->{'--timeout'} ? ('-t', 5) : ()));
		$result{"$state: exit code of mtm $command"} = $code;
		$result{"$state: mtm $command --json: $_"} = 'there' for _keys('', eval { decode_json($text) } // {});
	}
	my @cases = ([ 'status', '--wait', '-t', 1 ], [ 'switchover', '--from', 1, '--to', 1 ], [ 'node', 'maintenance', 2, '-t', 3 ],
		[ 'proxy', 'config', 'haproxy', '--diff', '/dev/null' ], [ 'node', 'drop', 77 ], [ 'cluster', 'uri', '--format', 'jdbc' ]);
	for my $case (@cases)
	{
		my ($code) = MtmCluster::run_program($mtm, @$case, '--sandbox', $c->{dir});
		$result{"$state: exit code of mtm @$case"} = $code;
	}
	return \%result;
}

1;
