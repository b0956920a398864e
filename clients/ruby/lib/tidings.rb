# frozen_string_literal: true

require "concurrent"
require "delegate"
require "digest"
require "json"
require "net/http"
require "openssl"
require "rack"
require "rails"
require "resolv"
require "set"

# Makes the pages of a Rails application live. For each GET request, or read by POST:
#
# 1. `Middleware` creates a `Visit`, and `Context` passes it to the request's threads.
# 2. `Database::Subscriber` notes each statement, with a description of its connection.
# 3. `Recording::Recorder` calls Tidings before the first statement and after the last.
# 4. `Script` renders the recording's ID, to which the page subscribes.
# 5. In a refetch, `ReadOnly` stops each write that Tidings has not allowed.
module Tidings
  # @param request [ActionDispatch::Request, Rack::Request]
  # @return [Boolean] true if no person asked for this request, so that it is not a visit
  def self.refetch?(request)
    env = request.env
    is_read = env["REQUEST_METHOD"] == "GET" || env.key?(Refetch::IS_POST_READ)
    is_read && env["HTTP_TIDINGS_REFETCH"] == "1" && !env[Refetch::IS_IGNORED]
  end

  # Call it when your own cache of pages or fragments has an entry for this request.
  #
  # @return [Boolean] true if Tidings permits this refetch to render afresh. Otherwise the call
  #   counts as a hit, and the page refetches later.
  def self.bypass_cache?
    return true if Caches.bypass?

    Caches.note_hits(1)
    false
  end

  # Makes the current page refetch after any write to these tables, or at that age. It is for
  # what the recorder cannot see, such as a raw connection, another service or the time.
  #
  # @param tables [Array<Class, String, Symbol>] models or the names of tables
  # @param max_age_s [Integer, ActiveSupport::Duration, nil]
  # @return [nil]
  def self.follow(*tables, max_age_s: nil)
    unless max_age_s.nil? || (max_age_s.is_a?(Numeric) && max_age_s >= 1)
      raise ArgumentError, "`max_age_s` must be at least 1, found #{max_age_s.inspect}"
    end

    names = tables.flatten.map { |table| table.try(:table_name) || table.to_s }
    return unless (visit = Context.visit)

    visit.start
    visit.gaps.follow(names, max_age_s&.to_i)
    nil
  end

  # Adds a statement to the current request's recording, for a database layer other than Active
  # Record. Outside a recording, it does nothing.
  #
  # @param sql [String] with the placeholders `?`, or `$1` on Postgres
  # @param params [Array]
  # @return [nil]
  def self.record(sql, params = [])
    Database::Manual.note_outcome(sql)
    if (visit = Context.visit)
      visit.start
      Database::Manual.record(visit, sql, params) if visit.recording?
    elsif (visit = Context.finished_refetch)
      visit.warn_of_late_write if Database::Manual.write?(sql)
    end
    nil
  rescue StandardError => e
    visit.gaps.note_lost("of #{e.class}")
    nil
  end
end

require_relative "tidings/body"
require_relative "tidings/caches"
require_relative "tidings/context"
require_relative "tidings/csp"
require_relative "tidings/database/description"
require_relative "tidings/database/lexer"
require_relative "tidings/database/manual"
require_relative "tidings/database/mysql"
require_relative "tidings/database/parameters"
require_relative "tidings/database/read_outline"
require_relative "tidings/database/session"
require_relative "tidings/database/mysql_session"
require_relative "tidings/database/subscriber"
require_relative "tidings/database/text"
require_relative "tidings/hooks"
require_relative "tidings/log"
require_relative "tidings/middleware"
require_relative "tidings/railtie"
require_relative "tidings/read_only/allowance"
require_relative "tidings/read_only/barrier"
require_relative "tidings/read_only/catcher"
require_relative "tidings/read_only/guard"
require_relative "tidings/read_only/response"
require_relative "tidings/recording/connection"
require_relative "tidings/recording/gaps"
require_relative "tidings/recording/node"
require_relative "tidings/recording/recorder"
require_relative "tidings/recording/row_counts"
require_relative "tidings/recording/statements"
require_relative "tidings/refetch"
require_relative "tidings/response_headers"
require_relative "tidings/routes"
require_relative "tidings/rules"
require_relative "tidings/schema_dump"
require_relative "tidings/script"
require_relative "tidings/sessions/changes"
require_relative "tidings/sessions/snapshot"
require_relative "tidings/sessions/spare_cookie"
require_relative "tidings/sessions/store"
require_relative "tidings/sessions/times"
require_relative "tidings/settings"
require_relative "tidings/user"
require_relative "tidings/visit"
require_relative "tidings/writes"
