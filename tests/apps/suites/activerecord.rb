# Runs parts of Active Record's own test suite.
require "minitest"
require "yaml"

FILES = %w[transactions transaction_isolation transaction_callbacks locking insert_all primary_keys view
           migration/change_schema migration/columns migration/foreign_key migration/index] +
        %w[transaction transaction_nested schema serial enum hstore domain composite partitions rename_table
           create_unlogged_tables].map { |name| "adapters/postgresql/#{name}" }

# This is what "rake db:postgresql:build" does.
%w[activerecord_unittest activerecord_unittest2].each do |name|
  system("#{ENV['PGBIN']}/createdb", "-E", "UTF8", "-T", "template0", name, exception: true)
end
options = { "arunit" => {}, "arunit2" => {}, "arunit_without_prepared_statements" => { "prepared_statements" => false } }
options.each_value { |values| values.update("min_messages" => "warning") }
File.write("config.yml", { "connections" => { "postgresql" => options } }.to_yaml)
ENV.update("ARCONFIG" => File.expand_path("config.yml"), "ARCONN" => "postgresql", "MT_NO_PLUGINS" => "1", "SEED" => "1")

module Reporting
  def record(result)
    outcome = result.skipped? ? "skipped" : result.passed? ? "passed" : "failed"
    puts "\nRESULT\t#{result.klass}##{result.name}\t#{outcome}"
    super
  end

  # The caller judges the failures.
  def passed? = true
end
Minitest::CompositeReporter.prepend(Reporting)

$stdout.sync = true
$LOAD_PATH.unshift("#{ENV['SOURCES']}/rails/activerecord/test")
FILES.each { |name| require "cases/#{name}_test" }

# The fixtures violate this key while they are loaded, and only a superuser can disable its triggers.
def drop_fixture_key = ActiveRecord::Base.connection.remove_foreign_key(:authors, :author_addresses)
drop_fixture_key

# One test loads the schema again.
alias load_whole_schema load_schema
def load_schema = load_whole_schema.then { drop_fixture_key }

# It would wait forever for its own second connection; see ../differences.ini.
PostgresqlHstoreTest.define_method(:test_disable_enable_hstore) { skip } if ENV["SPREADS"] == "1"
