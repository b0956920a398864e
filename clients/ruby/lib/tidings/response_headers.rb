# frozen_string_literal: true

module Tidings
  # Adds the headers of the protocol to a response.
  module ResponseHeaders
    RECORDING = "Tidings-Recording"
    # It needs no `Vary`, since it is true for every client that a cache gives it to.
    SKIPPED = "Tidings-Skipped"
    REQUEST_HEADERS = "Tidings-Record, Tidings-Refetch"

    class << self
      # Sets a header that pages of other origins can read.
      #
      # @return [void]
      def expose(headers, name, value)
        headers[name] = value
        append(headers, "Access-Control-Expose-Headers", name)
      end

      # For a preflight request.
      #
      # @return [void]
      def allow_request_headers(headers)
        return unless headers.key?("Access-Control-Allow-Origin")

        append(headers, "Access-Control-Allow-Headers", REQUEST_HEADERS)
      end

      # For any response to a refetch.
      #
      # @return [void]
      def mark_refetch(headers, visit, request)
        visit.session_changes.report_rotated(headers)
        headers["Tidings-Recorder"] = "1"
        return unless Tidings.refetch?(request)

        Refetch.remove_unchanged_cookies(request, headers)
        headers["Cache-Control"] = "no-store"
        headers.delete("Expires")
      end

      # For a response that is live.
      #
      # @return [void]
      def announce(headers, visit, request)
        is_action = visit.has_written && !visit.writes && request.has_header?("HTTP_HX_REQUEST")
        headers[Writes::HEADER] = "1" if is_action
        expose(headers, RECORDING, visit.cached_id || visit.start)
        append(headers, "Vary", REQUEST_HEADERS)
        return unless visit.page?

        Csp.check(request, headers["Content-Security-Policy"], visit.tag_nonce)
        # After `fresh_when`, a 304 would revive this page when its recording is over.
        %w[ETag Last-Modified].each { |name| headers.delete(name) }
      end

      private

      def append(headers, name, value)
        headers[name] = [*headers[name], value].compact_blank.join(", ")
      end
    end
  end
end
