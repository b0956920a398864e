# frozen_string_literal: true

require "concurrent"
require "json"
require "minitest/autorun"
require "rack"
require "set"
require_relative "../lib/tidings/rules"
require_relative "../lib/tidings/body"
require_relative "../lib/tidings/context"
require_relative "../lib/tidings/csp"
require_relative "../lib/tidings/database/lexer"
require_relative "../lib/tidings/database/manual"
require_relative "../lib/tidings/database/mysql"
require_relative "../lib/tidings/database/parameters"
require_relative "../lib/tidings/database/read_outline"
require_relative "../lib/tidings/database/session"
require_relative "../lib/tidings/database/text"
require_relative "../lib/tidings/read_only/allowance"
require_relative "../lib/tidings/read_only/guard"
require_relative "../lib/tidings/recording/row_counts"
require_relative "../lib/tidings/recording/statements"
require_relative "../lib/tidings/log"
require_relative "../lib/tidings/settings"
require_relative "../lib/tidings/user"

# The classification of statements, the limits of a recording, and its end.
class RulesTest < Minitest::Test
  Text = Tidings::Database::Text
  Lexer = Tidings::Database::Lexer
  VECTORS = JSON.parse(File.read("#{__dir__}/../../sql-vectors.json", encoding: "UTF-8"))
  EFFECTS = {
    %(/* app's */ SET search_path TO "a;b", public) => :search_path,
    "SET LOCAL search_path = a" => :described,
    "SET SESSION timezone TO 'UTC'" => :described,
    "SET search_path = a; SET ROLE ann" => :other,
    "SELECT 1; -- it's\n reset all" => :other,
    "SELECT pg_catalog.SET_CONFIG('app.user', $1, true)" => :other,
    "ROLLBACK TO SAVEPOINT active_record_1" => :transaction_end,
    "SET LOCAL statement_timeout = 5" => nil,
    "UPDATE notes SET title = 'it''s broken; reset it with set_config()'" => nil,
    "PRAGMA foreign_keys = ON" => nil
  }.freeze

  def test_only_code_affects_a_connection
    effects = EFFECTS.keys.to_h { |sql| [sql, Text.split(sql, Lexer::POSTGRES).last.effect] }
    assert_equal EFFECTS, effects
  end

  def test_the_shared_statements
    effects = { nil => "none", transaction_end: "transaction_end" }
    vectors("statements").each do |vector|
      split(vector) => [text]
      assert_equal vector["kind"], text.kind.to_s, text.sql
      assert_equal vector["effect"], effects.fetch(text.effect, "changed"), text.sql
      assert_equal squash(vector["outline"]), squash(text.outline) if vector["outline"]
    end
  end

  def test_the_shared_scripts
    vectors("scripts").each do |vector|
      assert_equal vector["statements"], split(vector).map(&:sql).map(&:strip)
    end
  end

  def test_the_shared_sequences
    VECTORS["sequences"].each do |vector|
      adapter = Struct.new(:adapter_name, :lock).new("Other", Mutex.new)
      adapter.instance_variable_set(:@connection, Object.new)
      session = Tidings::Database::Session.new(adapter)
      vector["statements"].each { |sql| session.note(Text.split(sql, Lexer::POSTGRES), false) }
      assert_equal vector["changed"], session.description_of(nil).key?(:changed), vector
    end
  end

  def test_the_shared_policies
    vectors = JSON.parse(File.read("#{__dir__}/../../csp-vectors.json"))
    vectors["groups"].values.flatten.each do |vector|
      arguments = vectors["defaults"].merge(vector).values_at("policy", "nonce", "server", "host")
      assert_equal vector["fixes"], Tidings::Csp.fixes(*arguments), vector.inspect
    end
  end

  def test_the_shared_settings
    variables = JSON.parse(File.read("#{__dir__}/../../settings-vectors.json"))["variables"]
    variables.each do |name, forms|
      forms.each do |form|
        ENV[name] = form["text"]
        assert_equal [form["value"], form["is_wrong"] ? [name] : []], read(name), form["text"]
      end
    end
  end

  def test_the_application_can_record_a_statement_of_any_database
    visit = Struct.new(:statements, :has_written).new(Tidings::Recording::Statements.new)
    [["select a from t where id = ?", [7]], ["select a from t where b = $1", [Time.now]],
     [%(update "t" set a = 'hunter2'), []], [%(update t set a = "hunter2"), []],
     ["update u set a = 'c:\\', b = 'hunter2'", []]].each do |sql, params|
      Tidings::Database::Manual.record(visit, sql, params)
    end
    sent = JSON.parse(visit.statements.encode({}))["statements"]
    assert_equal([["select a from t where id = ?", [7]], ["select a from t where b = $1", nil],
                  [%(update "t" set a = NULL), nil], ["update t set a = NULL", nil],
                  ["update u set", nil]], sent.map { |entry| entry.values_at("sql", "params") })
  end

  def test_long_lists_become_one_outline_and_other_statements_keep_their_values
    lists = Array.new(30) { |first| (first..20_000).to_a.join(", ") }
    reads = lists.map { |list| "SELECT * FROM notes WHERE id IN (#{list}) AND title = 'it''s'" }
    statements, body = record("SELECT * FROM teams WHERE id = 7", *reads)
    assert_predicate statements, :complete?
    assert_equal [
      { "sql" => "SELECT * FROM teams WHERE id = 7", "params" => [], "connection" => 0 },
      { "sql" => "SELECT * FROM notes WHERE id IN ($1) AND title = $2", "connection" => 0 }
    ], body["statements"]
  end

  def test_a_recording_that_cannot_fit_is_incomplete
    statements, body = record(*Array.new(1010) { |number| "SELECT * FROM table_#{number}" })
    refute_predicate statements, :complete?
    assert_equal 1000, body["statements"].size
  end

  def test_to_ary_ends_a_visit_only_if_it_returns_the_content
    { ["a"] => true, ["a"].each => nil }.each do |content, is_finished|
      visit = Struct.new(:guard, :is_finished) { def finish = self.is_finished = true }.new
      visit.guard = Tidings::ReadOnly::Guard.new(false)
      Tidings::Body.new(Struct.new(:to_ary).new(content), visit).to_ary
      assert_equal [is_finished], [visit.is_finished]
    end
  end

  private

  def vectors(name) = VECTORS[name] + VECTORS["mysql"][name]

  def split(vector)
    lexers = { "postgres" => Lexer::POSTGRES, "sqlite" => Lexer::SQLITE }
    Text.split(vector["text"], lexers[vector["dialect"]] || Lexer.mysql(vector["sql_mode"]))
  end

  # Returns the value of a variable, and the first word of each warning.
  def read(name)
    warnings = []
    # Minitest 6 has no `stub`.
    original = Tidings::Log.method(:warn_once)
    Tidings::Log.define_singleton_method(:warn_once) { |message| warnings << message[/\w+/] }
    [Tidings::Settings[name.delete_prefix("TIDINGS_").downcase.to_sym], warnings]
  ensure
    Tidings::Log.define_singleton_method(:warn_once, original)
  end

  def squash(sql) = sql.downcase.gsub(/\s/, "")

  def record(*reads)
    statements = Tidings::Recording::Statements.new
    reads.each { |sql| statements.add(sql, [], :postgres, { id: "1" }) }
    [statements, JSON.parse(statements.encode({}))]
  end
end

# What a refetch must be allowed before it runs a statement.
class AllowanceTest < Minitest::Test
  Allowance = Tidings::ReadOnly::Allowance
  Text = Tidings::Database::Text
  Lexer = Tidings::Database::Lexer
  LEXERS = { "mysql" => Lexer.mysql, "postgres" => Lexer::POSTGRES,
             "sqlite" => Lexer::SQLITE }.freeze

  def test_the_shared_writes
    RulesTest::VECTORS["writes"].each do |vector|
      text = Text.new(vector["text"], LEXERS.fetch(vector["dialect"]))
      assert_equal vector["writes"], Allowance.writes(text), text.sql
    end
  end

  def test_a_statement_needs_an_entry_for_each_write_and_each_writing_function
    entries = [%w[* users seen], %w[app visits *]]
    allowance = Allowance.new("allow_writes" => entries, "writing_functions" => ["stamp"])
    allowed = ["update users set seen = 1", "delete from visits", "delete from app.visits",
               "select 'stamp()', stamp, timestamp(a)"]
    others = ["update users set seen = 1, name = 2", "delete from users", "delete from b.visits",
              %(select app."Stamp" ()), "update users set seen = STAMP()", "call a()"]
    is_allowed = ->(sql) { allowance.statement?(Text.new(sql, Lexer::POSTGRES)) }
    assert_equal [allowed, others], (allowed + others).partition(&is_allowed)
  end
end
