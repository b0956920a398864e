# frozen_string_literal: true

module Tidings
  module Recording
    # A failed call. Its message names the cause and the fix.
    class CallError < StandardError
      # @return [Integer, nil] the response's status, if there was one
      attr_reader :status

      def initialize(message, status = nil)
        super(message)
        @status = status
      end
    end

    # The keep-alive connections to one server.
    class Node
      TOKEN_FIX = "set TIDINGS_TOKEN to a token from `tidings token add --record`"
      URL_FIX = "check that Tidings runs there, or set TIDINGS_URL"
      FIXES = {
        401 => TOKEN_FIX,
        403 => TOKEN_FIX,
        404 => "check TIDINGS_URL, and that tidings.toml has a `[recordings]` section"
      }.freeze

      # @return [String] the URL without credentials
      attr_reader :address

      def initialize(url, token)
        @url = url.chomp("/")
        @address = url.rpartition("@").last
        @token = token
        @idle = Concurrent::Array.new
      end

      # @param method [String]
      # @param path [String]
      # @param body [String]
      # @param timeout_s [Numeric]
      # @return [String] the body of a successful response
      # @raise [CallError]
      def call(method, path, body, timeout_s)
        status, response = request(method, path, body, timeout_s)
        return response if status < 300

        fix = FIXES[status] || detail(response) || URL_FIX
        raise CallError.new("#{address} responded with #{status}; #{fix}", status)
      end

      private

      def request(method, path, body, timeout_s)
        start = "#{method} #{uri.path}#{path} HTTP/1.1\r\n#{headers}"
        reuse_or_connect("#{start}Content-Length: #{body.bytesize}\r\n\r\n#{body}", timeout_s)
      rescue Timeout::Error, Errno::ETIMEDOUT
        raise CallError, "#{address} did not respond within #{timeout_s} s; #{URL_FIX} or " \
                         "TIDINGS_TIMEOUT_S"
      rescue URI::InvalidURIError, ArgumentError
        raise CallError, "TIDINGS_URL must be an http(s):// URL, and TIDINGS_TOKEN one line"
      rescue StandardError => e
        raise CallError, "cannot reach #{address} (#{e.class}); #{URL_FIX}"
      end

      def uri
        @uri ||= URI(@url).tap do |uri|
          raise URI::InvalidURIError unless uri.is_a?(URI::HTTP) && !uri.hostname.to_s.empty?
        end
      end

      def headers
        @headers ||= begin
          raise ArgumentError if @token.match?(/[\r\n]/)

          port = ":#{uri.port}" unless uri.port == uri.default_port
          authorization = "Authorization: Bearer #{@token}\r\n" unless @token.empty?
          "Host: #{uri.host}#{port}\r\nContent-Type: application/json\r\n#{authorization}"
        end
      end

      def reuse_or_connect(request, timeout_s)
        connection = take_idle
        begin
          return use(connection, request, timeout_s) if connection
        rescue EOFError, Errno::ECONNRESET, Errno::EPIPE, OpenSSL::SSL::SSLError
          # The server has closed the idle connection. Both calls are safe to repeat.
        end
        use(Connection.new(uri, timeout_s), request, timeout_s)
      end

      def take_idle
        while (connection = @idle.pop)
          return connection if connection.reusable?

          connection.close
        end
      end

      def use(connection, request, timeout_s)
        response = connection.exchange(request, timeout_s)
        @idle << connection unless connection.closed?
        response
      end

      def detail(response)
        JSON.parse(response).fetch("error").values_at("detail", "message").compact.first
      rescue StandardError
        nil
      end
    end
  end
end
