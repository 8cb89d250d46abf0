# Active Record, with a pool that several threads share.
require "active_record"

$stdout.sync = true
Base = ActiveRecord::Base
CONFIG = { adapter: "postgresql", database: ENV["PGDATABASE"], pool: 6, checkout_timeout: 60 }.freeze
# This is what "rails db:create" does.
ActiveRecord::Tasks::DatabaseTasks.create(CONFIG)
Base.establish_connection(CONFIG)

class CreateForum < ActiveRecord::Migration[6.1]
  disable_ddl_transaction!

  def change
    enable_extension :hstore
    create_table :topics do |t|
      t.text :title
      t.hstore :labels
      t.integer :posts_count, :views, default: 0
    end
    create_table(:posts) { |t| t.references :topic, foreign_key: { on_delete: :cascade } }
    add_index :topics, :title, unique: true, algorithm: :concurrently
  end
end

class Topic < Base
  has_many :posts
end

class Post < Base
  belongs_to :topic, counter_cache: true
end

# Each thread has its own connection before any of them begins.
def in_parallel
  barrier = Concurrent::CyclicBarrier.new(4)
  Array.new(4) do |n|
    Thread.new { Base.connection_pool.with_connection { barrier.wait(60) && yield(n) } }
  end.map(&:value)
end

CHECKS = {
  "delete earlier rows" => -> { [Post.count, Topic.delete_all, Post.count] },
  "last is the latest" => lambda do
    mutex = Mutex.new
    Array.new(2) { in_parallel { mutex.synchronize { Topic.create! == Topic.last } } }
  end,
  "hstore" => lambda do
    id = Topic.create!(labels: { "state" => "open" }).id
    in_parallel { Topic.find(id).labels }
  end,
  "counter cache" => lambda do
    topic = Topic.create!
    in_parallel { 8.times { Topic.find(topic.id).posts.create! } }
    topic.reload.posts_count
  end,
  "with_lock" => lambda do
    id = Topic.create!.id
    in_parallel { 8.times { Topic.find(id).then { |topic| topic.with_lock { topic.update!(views: topic.views + 1) } } } }
    Topic.find(id).views
  end,
  "create_or_find_by" => -> { in_parallel { Array.new(8) { |n| Topic.create_or_find_by!(title: n).id } }.uniq.size },
  "upsert_all" => lambda do
    in_parallel { |n| Topic.upsert_all(%w[a b c].map { |title| { title: title, views: n } }, unique_by: :title).rows }.uniq.size
  end,
  "the migration lock has one holder" => lambda do
    barrier = Concurrent::CyclicBarrier.new(4)
    in_parallel do
      locked = Base.connection.get_advisory_lock(42)
      barrier.wait(60)
      locked && Base.connection.release_advisory_lock(42)
    end.count(true)
  end
}.freeze

def run_checks
  CHECKS.each do |name, check|
    puts "\nRESULT\t#{name}\t#{check.call.inspect}"
  rescue StandardError => e
    puts "\nRESULT\t#{name}\terror: #{e.inspect}"
  end
  # As at the end of a request
  Base.connection_pool.release_connection
end

CreateForum.migrate(:up)
run_checks
puts "\nREADY"
$stdin.read
run_checks
