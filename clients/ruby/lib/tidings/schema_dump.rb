# frozen_string_literal: true

module Tidings
  # Keeps the objects of Tidings out of `db/schema.rb` and, on Postgres, `db/structure.sql`.
  #
  # The public `ignore_tables` also applies to `structure.sql`, where Rails 6.1 takes no pattern.
  module SchemaDump
    SCHEMA = "_tidings"

    # Since Rails 7.1, `schema.rb` creates each schema that the adapter lists.
    module SchemaNames
      # @return [Array<String>]
      def schema_names
        super - [SCHEMA]
      end
    end

    # Filters the output of `pg_dump`, whose `--no-publications` would omit the application's too.
    module Structure
      PUBLICATION_ENTRY = /
        ^--\n--\ Name:\ tidings[;\ ].*Type:\ PUBLICATION.*\n--\n\n
        (?:(?:CREATE|ALTER)\ PUBLICATION\ tidings\ .*;\n\n\n?)+
      /x

      # @param filename [String]
      # @param extra_flags [Array<String>, String, nil]
      # @return [void]
      def structure_dump(filename, extra_flags)
        super(filename, [*extra_flags, "--exclude-schema=#{SCHEMA}"])
        File.binwrite(filename, File.binread(filename).gsub(PUBLICATION_ENTRY, ""))
      end
    end

    # @param _dumper [Class]
    # @return [void]
    def self.prepended(_dumper)
      ActiveRecord::Tasks::PostgreSQLDatabaseTasks.prepend(Structure)
      ActiveSupport.on_load(:active_record_postgresqladapter) { prepend SchemaNames }
    end

    private

    # @param table_name [String]
    # @return [Boolean]
    def ignored?(table_name)
      table_name.start_with?("_tidings_") || super
    end
  end
end
