# frozen_string_literal: true

module Tidings
  # Records reads, and serves the loader. It must precede middleware that runs statements.
  class Middleware
    Headers = Rack.release.to_i >= 3 ? Rack::Headers : Rack::Utils::HeaderHash
    RESPONSE_HEADER = "Tidings-Recording"
    # It needs no `Vary`, since it is true for every client that a cache gives it to.
    SKIPPED_HEADER = "Tidings-Skipped"
    REQUEST_HEADERS = "Tidings-Record, Tidings-Refetch"

    # @param env [Hash] as it arrives, with the traces of any authentication in `config.ru`
    # @return [Boolean] true if no known layer can refuse a request unseen
    def self.outermost?(env)
      Rails.application.middleware.first == self &&
        env.values_at("REMOTE_USER", "rack.session", "warden").none?
    end

    def initialize(app)
      @app = app
      settings = Rails.configuration.tidings
      @routes = Routes.new(settings.routes || Settings[:routes] || "*",
                           settings.post_reads || Settings[:post_reads] || [])
      @has_rack_cache = Rails.application.middleware.any? { |layer| layer.name == "Rack::Cache" }
    end

    # @param env [Hash]
    # @return [Array] a Rack response
    def call(env)
      Sessions::SpareCookie.use(env)
      request = ActionDispatch::Request.new(env)
      # `request.get?` would raise an error for an unknown method.
      method = env["REQUEST_METHOD"]
      writes = Writes.new if @routes.reports_writes?(method, request.path)
      response = read?(env) ? read(request, method, writes) : pass(env, method, writes)
      writes ? report(writes, request, *response) : response
    end

    private

    def read(request, method, writes)
      return Script.loader_response(request) if loader?(request, method)

      setting = @routes.excluding_setting(method, request.path)
      return skip(request, setting) if setting

      env = request.env
      method == "GET" ? Refetch.mark_reload(env) : env.store(Refetch::IS_POST_READ, true)
      record(request, Visit.new(request, @routes).tap { |visit| visit.writes = writes })
    end

    def report(writes, request, status, headers, body)
      headers = Headers[headers.to_hash]
      if (wrote = writes.header(request, status.to_i, headers))
        headers[Writes::HEADER] = wrote
        append(headers, "Access-Control-Expose-Headers", Writes::HEADER)
      end
      [status, headers, body]
    end

    # A POST without the header is a write, even on a path that also takes reads.
    def read?(env)
      return env["REQUEST_METHOD"] == "GET" if env["REQUEST_METHOD"] != "POST"

      record, refetch = env.values_at("HTTP_TIDINGS_RECORD", "HTTP_TIDINGS_REFETCH")
      record == "1" || (record && refetch == "1")
    end

    def loader?(request, method)
      method == "GET" && request.path_info.end_with?(Script::LOADER_PATH)
    end

    def skip(request, setting)
      Refetch.ignore(request)
      response = Context.with(nil) { @app.call(request.env) }
      return response if request.env.values_at("HTTP_TIDINGS_RECORD", "HTTP_TIDINGS_REFETCH").none?

      status, headers, body = response
      headers = Headers[headers.to_hash]
      headers[SKIPPED_HEADER] = setting
      append(headers, "Access-Control-Expose-Headers", SKIPPED_HEADER)
      [status, headers, body]
    end

    def pass(env, method, writes)
      # `Rack::MethodOverride` can turn a POST into a GET.
      env[Refetch::IS_IGNORED] = true
      response = Context.with(writes) { @app.call(env) }
      return response if method != "OPTIONS"

      status, headers, body = response
      headers = Headers[headers.to_hash]
      if headers.key?("Access-Control-Allow-Origin")
        append(headers, "Access-Control-Allow-Headers", REQUEST_HEADERS)
      end
      [status, headers, body]
    end

    def record(request, visit)
      prepare(request, visit) if visit.requested?
      status, headers, body = Context.with(visit) { @app.call(request.env) }
      headers = Headers[headers.to_hash]
      visit.note_response(headers)
      mark_refetch(request, headers, visit) if visit.refetch?
      is_successful = (200..299).cover?(status.to_i)
      return [status, headers, visit.page? ? Script.remove_tag(body) : body] unless is_successful

      announce(headers, visit, request) if visit.live?
      visit.session_changes.response(status, headers, observe(body, headers, visit, request))
    ensure
      visit.abandon unless is_successful
    end

    def prepare(request, visit)
      request.delete_header("HTTP_IF_NONE_MATCH")
      request.delete_header("HTTP_IF_MODIFIED_SINCE")
      return unless visit.refetch?

      Refetch.prepare_request(request)
      request.env["rack-cache.force-pass"] = true if @has_rack_cache && visit.permitted?
    end

    def mark_refetch(request, headers, visit)
      visit.session_changes.report_rotated(headers)
      headers["Tidings-Recorder"] = "1"
      return unless Tidings.refetch?(request)

      Refetch.remove_unchanged_cookies(request, headers)
      headers["Cache-Control"] = "no-store"
      headers.delete("Expires")
    end

    def announce(headers, visit, request)
      is_action = visit.has_written && !visit.writes && request.has_header?("HTTP_HX_REQUEST")
      headers[Writes::HEADER] = "1" if is_action
      headers[RESPONSE_HEADER] = visit.cached_id || visit.start
      append(headers, "Access-Control-Expose-Headers", RESPONSE_HEADER)
      append(headers, "Vary", REQUEST_HEADERS)
      return unless visit.page?

      Csp.check(request, headers["Content-Security-Policy"], visit.tag_nonce)
      # After `fresh_when`, a 304 would revive this page when its recording is over.
      %w[ETag Last-Modified].each { |name| headers.delete(name) }
    end

    def append(headers, name, value)
      headers[name] = [*headers[name], value].compact_blank.join(", ")
    end

    # A streamed template renders its tag after the headers are sent.
    def observe(body, headers, visit, request)
      is_html = headers["Content-Type"].to_s.include?("html")
      return Body.new(body, visit, headers, request.env) if visit.live? || is_html

      visit.finish
      body
    end
  end
end
