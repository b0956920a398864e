# frozen_string_literal: true

module Tidings
  module Recording
    # A keep-alive HTTP/1.1 connection. It sends a request in one write, and reads only the headers
    # that frame a body. With `Net::HTTP`, a call takes several times as much CPU.
    class Connection
      # A firewall can drop an idle connection without notice, which would look like a hang.
      IDLE_MAX_S = 30
      # No response of Tidings to a recorder is nearly this large.
      BODY_BYTES_MAX = 64 * 1024
      # Leaves ample room for a proxy's headers and for the framing of chunks.
      RESPONSE_BYTES_MAX = 4 * BODY_BYTES_MAX
      STATUS = %r{\AHTTP/1\.[01] +([2-5]\d\d)\b}
      INTERIM = %r{\AHTTP/1\.1 +1\d\d\b}
      CLOSING = %r{\AHTTP/1\.0|^connection:.*close}i
      CHUNKED = /^transfer-encoding:.*chunked/i
      # A value can continue on an indented line.
      LENGTH = /^content-length:(.*(?:\n[ \t].*)*)/i
      CHUNK_SIZE = /\A(\h+)[ \t]*(;[^\r]*)?\r\n\z/

      # The response is not HTTP, or is too large.
      class MalformedResponse < StandardError; end

      # Extends a socket, because `Net::BufferedIO` would buffer a line of any length.
      module ReadLimit
        attr_writer :bytes_left

        def read_nonblock(...)
          data = super
          @bytes_left -= data.bytesize if data.is_a?(String)
          raise MalformedResponse if @bytes_left.negative?

          data
        end
      end

      # Reveals its buffer. Older versions of `net-protocol` have no offset.
      class Reader < Net::BufferedIO
        # @return [Boolean] true if it has bytes that were not read
        def unread? = @rbuf.bytesize > (@rbuf_offset || 0)
      end

      # @param uri [URI::HTTP]
      # @param timeout_s [Numeric] for each step
      def initialize(uri, timeout_s)
        host = uri.hostname
        await_lookup(host, timeout_s) unless Resolv::AddressRegex.match?(host)
        socket = Socket.tcp(host, uri.port, connect_timeout: timeout_s)
        socket.setsockopt(:TCP, :NODELAY, true)
        @socket = uri.is_a?(URI::HTTPS) ? secure(socket, host, timeout_s) : socket
        @io = Reader.new(@socket.extend(ReadLimit))
      ensure
        socket&.close unless @io
      end

      # @return [Boolean]
      def closed? = @io.closed?

      # Anything that the server has sent unasked, such as a 408, would be taken for a response.
      #
      # @return [Boolean] true if this idle connection can take another request
      def reusable?
        now_s - @used_at_s < IDLE_MAX_S && !@io.unread? &&
          @socket.read_nonblock(1, exception: false) == :wait_readable
      rescue StandardError
        false
      end

      # @return [void]
      def close = @io.close

      # @param request [String] with its headers and body
      # @param timeout_s [Numeric] for each write and read
      # @return [Array(Integer, String)] the status and the body of the response
      def exchange(request, timeout_s)
        @io.read_timeout = @io.write_timeout = timeout_s
        @socket.bytes_left = RESPONSE_BYTES_MAX
        @io.write(request)
        headers = read_headers
        status = headers[STATUS, 1]&.to_i or raise MalformedResponse
        body = status == 204 ? "" : read_body(headers)
        @used_at_s = now_s
        [status, body]
      ensure
        # The rest of this response must never be taken for the next one.
        close if body.nil? || CLOSING.match?(headers)
      end

      private

      # A proxy can send an interim response first, such as 103 Early Hints.
      def read_headers
        loop do
          headers = @io.readuntil("\r\n\r\n")
          return headers unless INTERIM.match?(headers)
        end
      end

      # Tidings sends a length, but a proxy need not.
      def read_body(headers)
        return read_chunks if CHUNKED.match?(headers)

        length = content_length(headers)
        length ? read(length) : @io.read(BODY_BYTES_MAX, "".b, true).tap { close }
      end

      # A length may be repeated, but must not differ (RFC 9112, section 6.3).
      def content_length(headers)
        lengths = headers.scan(LENGTH).join(",").split(",").map(&:strip).uniq
        return if lengths.empty?
        raise MalformedResponse unless lengths.size == 1 && lengths.first.match?(/\A\d+\z/)

        lengths.first.to_i
      end

      def read_chunks(body = "".b)
        until (size = read_chunk_size).zero?
          read(size, body)
          raise MalformedResponse unless @io.readline.empty?
        end
        nil until @io.readline.empty?
        body
      end

      def read_chunk_size
        @io.readuntil("\n")[CHUNK_SIZE, 1]&.hex or raise MalformedResponse
      end

      def read(size, body = "".b)
        raise MalformedResponse unless size.between?(0, BODY_BYTES_MAX - body.bytesize)

        @io.read(size, body)
      end

      def secure(socket, host, timeout_s)
        # This verifies the certificate against the system's authorities. The name is checked below.
        context = OpenSSL::SSL::SSLContext.new.tap { _1.set_params(verify_hostname: false) }
        tls = OpenSSL::SSL::SSLSocket.new(socket, context)
        tls.sync_close = true
        tls.hostname = host unless Resolv::AddressRegex.match?(host)
        while (wait = tls.connect_nonblock(exception: false)).is_a?(Symbol)
          raise Timeout::Error unless socket.public_send(wait, timeout_s)
        end
        tls.post_connection_check(host)
        tls
      end

      # Before Ruby 3.4, `connect_timeout` does not limit a DNS lookup.
      def await_lookup(host, timeout_s)
        lookup = Thread.new do
          Addrinfo.getaddrinfo(host, nil, nil, :STREAM)
        rescue SocketError => e
          e
        end
        raise Timeout::Error unless lookup.join(timeout_s)
        raise lookup.value if lookup.value.is_a?(SocketError)
      end

      def now_s = Process.clock_gettime(Process::CLOCK_MONOTONIC)
    end
  end
end
