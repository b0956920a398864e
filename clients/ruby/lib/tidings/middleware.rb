# frozen_string_literal: true

module Tidings
  # Records GET requests, and serves the loader. It must precede middleware that runs statements.
  class Middleware
    Headers = Rack.release.to_i >= 3 ? Rack::Headers : Rack::Utils::HeaderHash
    RESPONSE_HEADER = "Tidings-Recording"
    REQUEST_HEADERS = "Tidings-Record, Tidings-Refetch"

    # @param env [Hash] as it arrives, with the traces of any authentication in `config.ru`
    # @return [Boolean] true if no known layer can refuse a request unseen
    def self.outermost?(env)
      Rails.application.middleware.first == self &&
        env.values_at("REMOTE_USER", "rack.session", "warden").none?
    end

    def initialize(app)
      @app = app
      @pages = Concurrent::Map.new
    end

    # @param env [Hash]
    # @return [Array] a Rack response
    def call(env)
      request = ActionDispatch::Request.new(env)
      # `request.get?` would raise an error for an unknown method.
      method = env["REQUEST_METHOD"]
      return pass(env, method) if method != "GET"
      return Script.loader_response(request) if request.path_info.end_with?(Script::LOADER_PATH)

      Refetch.mark_reload(env)
      record(request, Visit.new(request, @pages))
    end

    private

    def pass(env, method)
      response = Context.with(nil) { @app.call(env) }
      return response if method != "OPTIONS"

      status, headers, body = response
      headers = Headers[headers.to_hash]
      if headers.key?("Access-Control-Allow-Origin")
        append(headers, "Access-Control-Allow-Headers", REQUEST_HEADERS)
      end
      [status, headers, body]
    end

    def record(request, visit)
      bypass_http_caches(request.env) if visit.requested?
      Refetch.prepare_request(request) if visit.refetch?
      status, headers, body = Context.with(visit) { @app.call(request.env) }
      headers = Headers[headers.to_hash]
      mark_refetch(headers) if visit.refetch?
      is_successful = (200..299).cover?(status.to_i)
      return [status, headers, visit.page? ? Script.remove_tag(body) : body] unless is_successful

      announce(headers, visit, request) if visit.live?
      [status, headers, observe(body, headers, visit)]
    ensure
      visit.abandon unless is_successful
    end

    def bypass_http_caches(env)
      env.delete("HTTP_IF_NONE_MATCH")
      env.delete("HTTP_IF_MODIFIED_SINCE")
      env["rack-cache.force-pass"] = true
    end

    def mark_refetch(headers)
      headers["Tidings-Recorder"] = "1"
      headers["Cache-Control"] = "no-store"
      headers.delete("Expires")
    end

    def announce(headers, visit, request)
      has_written = visit.has_written || request.env["rack.session"].try(:tidings_changed?)
      headers["Tidings-Wrote"] = "1" if has_written && request.has_header?("HTTP_HX_REQUEST")
      headers[RESPONSE_HEADER] = visit.start
      append(headers, "Access-Control-Expose-Headers", RESPONSE_HEADER)
      append(headers, "Vary", REQUEST_HEADERS)
      # After `fresh_when`, a 304 would revive this page when its recording is over.
      %w[ETag Last-Modified].each { |name| headers.delete(name) } if visit.page?
    end

    def append(headers, name, value)
      headers[name] = [*headers[name], value].compact_blank.join(", ")
    end

    # A streamed template renders its tag after the headers are sent.
    def observe(body, headers, visit)
      is_html = headers["Content-Type"].to_s.include?("html")
      return Body.new(body, visit, headers) if visit.live? || is_html

      visit.finish
      body
    end
  end
end
