# frozen_string_literal: true

module Tidings
  # Records reads, and serves the loader. It must precede middleware that runs statements.
  class Middleware
    Headers = Rack.release.to_i >= 3 ? Rack::Headers : Rack::Utils::HeaderHash

    # @param env [Hash] as it arrives, with the traces of any authentication in `config.ru`
    # @return [Boolean] true if no known layer can refuse a request unseen
    def self.outermost?(env)
      Rails.application.middleware.first == self &&
        env.values_at("REMOTE_USER", "rack.session", "warden").none?
    end

    def initialize(app)
      @app = ReadOnly::Catcher.new(app)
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
      response = read?(env) ? read(request, method, writes) : pass(request, method, writes)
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
      wrote = writes.header(request, status.to_i, headers)
      ResponseHeaders.expose(headers, Writes::HEADER, wrote) if wrote
      [status, headers, body]
    end

    # A POST without the header is a write, even on a path that also takes reads.
    def read?(env)
      return false if env.key?("HTTP_TIDINGS_LOOKUP")
      return env["REQUEST_METHOD"] == "GET" if env["REQUEST_METHOD"] != "POST"

      record, refetch = env.values_at("HTTP_TIDINGS_RECORD", "HTTP_TIDINGS_REFETCH")
      record == "1" || (record && refetch == "1")
    end

    def loader?(request, method)
      method == "GET" && request.path_info.end_with?(Script::LOADER_PATH)
    end

    def skip(request, setting)
      Refetch.ignore(request)
      response = run_unrecorded(request, nil)
      return response if request.env.values_at("HTTP_TIDINGS_RECORD", "HTTP_TIDINGS_REFETCH").none?

      status, headers, body = response
      headers = Headers[headers.to_hash]
      ResponseHeaders.expose(headers, ResponseHeaders::SKIPPED, setting)
      [status, headers, body]
    end

    def pass(request, method, writes)
      # `Rack::MethodOverride` can turn a POST into a GET.
      request.env[Refetch::IS_IGNORED] = true
      response = run_unrecorded(request, writes)
      return response if method != "OPTIONS"

      status, headers, body = response
      headers = Headers[headers.to_hash]
      ResponseHeaders.allow_request_headers(headers)
      [status, headers, body]
    end

    def run_unrecorded(request, writes)
      return Context.with(writes) { @app.call(request.env) } unless @routes.read_only?(request)

      visit = Visit.new(request, @routes, is_recorded: false)
      visit.writes = writes
      ReadOnly::Response.guard(request.env, visit, Context.with(visit) { @app.call(request.env) })
    end

    def record(request, visit)
      prepare(request, visit) if visit.requested?
      status, headers, body = Context.with(visit) { @app.call(request.env) }
      headers = Headers[headers.to_hash]
      visit.note_response(headers)
      ResponseHeaders.mark_refetch(headers, visit, request) if visit.refetch?
      is_successful = (200..299).cover?(status.to_i) && !visit.guard.stopped?
      return unsuccessful(request, visit, status, headers, body) unless is_successful

      ResponseHeaders.announce(headers, visit, request) if visit.live?
      [status, headers, observe(body, headers, visit, request)]
    ensure
      visit.abandon unless is_successful
    end

    def unsuccessful(request, visit, status, headers, body)
      body = Script.remove_tag(body) if visit.page? && !visit.guard.stopped?
      response = [status, headers, body]
      visit.guard.active? ? ReadOnly::Response.guard(request.env, visit, response) : response
    end

    def prepare(request, visit)
      request.delete_header("HTTP_IF_NONE_MATCH")
      request.delete_header("HTTP_IF_MODIFIED_SINCE")
      return unless visit.refetch?

      Refetch.prepare_request(request)
      request.env["rack-cache.force-pass"] = true if @has_rack_cache && visit.permitted?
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
