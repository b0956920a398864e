# frozen_string_literal: true

# Migrates the database of `test_maintenance.py` with Rails, and prints both of its schema files.

require "logger"
require "active_record"
require_relative "../../../clients/ruby/lib/tidings/schema_dump"

ActiveSupport.on_load(:active_record) { ActiveRecord::SchemaDumper.prepend(Tidings::SchemaDump) }
ActiveRecord::Base.establish_connection(ENV.fetch("DATABASE_URL"))
ActiveRecord::Migration.verbose = false

# Each block stands for one transactional migration.
class ChangeShop < ActiveRecord::Migration[6.1]
  # @return [void]
  def up
    transaction { change_columns }
    add_index :notes, :n, algorithm: :concurrently
    transaction { replace_key }
  end

  private

  # @return [void]
  def change_columns
    add_column :notes, :rank, :integer, default: 0
    rename_column :notes, :body, :text
    change_column :notes, :n, :bigint
    add_column :tags, :doubled, "integer generated always as (n * 2) stored"
    execute "update tags set n = 2"
    drop_table :drafts
  end

  # @return [void]
  def replace_key
    execute ENV.fetch("BEFORE")
    remove_column :orders, :id
    execute "update orders set n = 2"
    add_column :orders, :id, :primary_key
    execute ENV.fetch("AFTER")
  end
end

ChangeShop.migrate(:up)
ActiveRecord::SchemaDumper.dump
config = ActiveRecord::Base.connection_db_config
ActiveRecord::Tasks::DatabaseTasks.structure_dump(config, "structure.sql")
puts File.read("structure.sql")
