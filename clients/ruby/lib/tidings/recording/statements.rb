# frozen_string_literal: true

module Tidings
  module Recording
    # The statements of one request, without duplicates and within a recording's limits.
    #
    # A page runs 3 statements once, and `SELECT … FROM users WHERE id = 7` for each of 5,000
    # rows. At the 1,001st statement, those are replaced by their outline, `… WHERE id = $1`, which
    # has no parameters and is followed by its tables. The other 3 keep their values.
    class Statements
      STATEMENTS_MAX = 1000
      # The server accepts 2 MiB. The remainder is for the other members of the body.
      BYTES_MAX = (2048 - 64) * 1024

      Text = Struct.new(:sql, :dialect, :connection)

      def initialize
        @lock = Mutex.new
        @connections = {}
        # The JSON of each statement, and its `Text`.
        @entries = {}
        @rows = RowCounts.new
        @bytes = 0
        @outlines = Set.new
        @targets = Set.new
        @is_complete = true
      end

      # @return [Boolean]
      def empty? = @is_complete && @entries.empty?

      # @return [Boolean] false if a statement did not fit
      def complete? = @is_complete

      # @return [Boolean, nil] true if not even the table of a write is sent
      def unknown_writes? = @has_unknown_writes

      # @return [void]
      def note_loss = @has_unknown_writes = true

      # @param sql [String]
      # @param params [Array, nil] in the protocol's forms
      # @param dialect [Symbol]
      # @param description [Hash] of its connection
      # @return [void]
      def add(sql, params, dialect, description)
        @lock.synchronize do
          text = Text.new(sql, dialect, connection_index(description))
          next if @outlines.any? && @outlines.include?(outline(text))

          insert(text, params)
          shrink if load > 1
        end
      end

      # @param outline [String]
      # @param rows [Integer, nil]
      # @param description [Hash] of its connection
      # @param session [Database::Session, nil] if its transaction is still open
      # @param is_routine [Boolean] true for a write of the session store
      # @return [void]
      def add_write(outline, rows, description, session = nil, is_routine: false)
        @lock.synchronize do
          text = Text.new(outline, nil, connection_index(description))
          entry = insert(text, nil, routine: is_routine || nil)
          @rows.add(entry, rows, session)
          shrink if load > 1
        end
      end

      # @param sql [String] a write, of which only the verb and the table are sent
      # @param description [Hash] of its connection
      # @return [void]
      def add_target(sql, description)
        @lock.synchronize do
          insert_target(sql, connection_index(description))
          shrink if load > 1
        end
      end

      # @see RowCounts#end_transaction
      def end_transaction(...) = @lock.synchronize { @rows.end_transaction(...) }

      # @param members [Hash] the further members
      # @return [String] the body of the PUT
      def encode(members)
        @lock.synchronize do
          rest = JSON.generate(members.merge(connections: @connections.keys))
          rows = @rows.known
          entries = @entries.keys.map do |entry|
            rows.key?(entry) ? %(#{entry.chop},"rows":#{rows[entry]}}) : entry
          end
          %({"statements":[#{entries.join(",")}],#{rest.delete_prefix("{")})
        end
      end

      private

      def connection_index(description)
        @connections[description] ||= begin
          @bytes += JSON.generate(description).bytesize
          @connections.size
        end
      end

      def insert(text, params, routine: nil)
        members = { sql: text.sql, params:, connection: text.connection, routine: }
        entry = JSON.generate(members.compact)
        @bytes += entry.bytesize + 1 unless @entries.key?(entry)
        @entries[entry] = text
        entry
      end

      def insert_target(sql, connection)
        return note_loss unless (target = Database::Text.target(sql))

        entry = insert(Text.new(target, nil, connection), nil)
        @targets.add(entry)
        @rows.add(entry, nil, nil)
      end

      def remove(entry)
        @entries.delete(entry)
        @rows.delete(entry)
        @bytes -= entry.bytesize + 1
      end

      # The share of the tighter limit that is used.
      def load(count = @entries.size, bytes = @bytes)
        [count.fdiv(STATEMENTS_MAX), bytes.fdiv(BYTES_MAX)].max
      end

      # Replaces the largest forms by their outlines, until half of the room is free.
      def shrink
        forms_by_load.reverse_each do |form, entries|
          break if load <= 0.5

          entries.each { |entry| remove(entry) }
          @outlines.add(form)
          insert(form, nil)
        end
        evict while load > 1 && @entries.any?
      end

      # Drops the longest read, or reduces the longest write to its target. Targets go last.
      def evict
        @is_complete = false
        entry, text = @entries.max_by { |json, _text| @targets.include?(json) ? 0 : json.bytesize }
        is_write = @rows.key?(entry)
        remove(entry)
        return note_loss if @targets.include?(entry)

        insert_target(text.sql, text.connection) if is_write
      end

      def forms_by_load
        exact = @entries.reject { |entry, text| @rows.key?(entry) || @outlines.include?(text) }
        forms = exact.keys.group_by { |entry| outline(exact[entry]) }
        forms.sort_by { |_form, entries| load(entries.size, entries.sum(&:bytesize)) }
      end

      def outline(text)
        Text.new(Database::ReadOutline.of(text.sql, text.dialect), text.dialect, text.connection)
      end
    end
  end
end
