# The schema file of a current Rails, as it is and with the initializer that the manual gives.  Then the checks of activerecord.rb.
$LOAD_PATH.unshift(*Dir["#{ENV['SOURCES']}/trixie/{rails/active{record,model,support}/lib,ruby-concurrent/lib/*,ruby-connection-pool/lib}"])
require "active_record"
require "stringio"

$stdout.sync = true
abort "this is Active Record #{ActiveRecord.version}" if ActiveRecord.version < Gem::Version.new("7.2")

def in_new_database(name)
  config = { adapter: "postgresql", database: "#{ENV['PGDATABASE']}_#{name}" }
  ActiveRecord::Tasks::DatabaseTasks.create(config)
  ActiveRecord::Base.establish_connection(config)
  yield
  ActiveRecord::SchemaDumper.dump(ActiveRecord::Base.connection_pool, StringIO.new).string
ensure
  ActiveRecord::Base.remove_connection
end

schema = in_new_database("development") { ActiveRecord::Base.lease_connection.create_table(:users) { |t| t.text :name, index: true } }
File.write("schema.rb", schema)
puts "\nRESULT\tschema.rb loads\t#{in_new_database('test') { load './schema.rb' } == schema}"

eval(File.read(ENV["GUIDE"])[/```ruby\n(.*?)```/m, 1])
puts "\nRESULT\tschema.rb with the initializer\t#{in_new_database('filtered') { load './schema.rb' }.inspect}"

require_relative "activerecord"
