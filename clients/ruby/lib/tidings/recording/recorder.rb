# frozen_string_literal: true

module Tidings
  module Recording
    # An ID that the server reports as expired, so that the page refetches when Tidings is back.
    PLACEHOLDER = "unavailable"

    # The two calls of a recording in one process, behind a circuit breaker.
    #
    # A request waits only for the POST. After one failure, requests get the placeholder at once,
    # and a thread repeats the call until it succeeds. The PUT is sent in the background; if it is
    # lost, the page's subscription expires, and the page refetches.
    class Recorder
      PUT_TIMEOUT_S = 5
      # A page waits about a second before its first refetch, which should find the breaker closed.
      PROBE_INTERVAL_S = 0.5
      REFUSED_PROBE_INTERVAL_S = 3
      # A sender waits for the interpreter's lock several times, behind threads that render.
      SENDERS = 8
      QUEUE_LEN_MAX = 128
      ID = /\A[A-Za-z0-9_-]{1,128}\z/

      # @return [Recorder] that of this process. A fork cannot use its parent's threads or sockets.
      def self.current
        @current = new unless @current&.pid == Process.pid
        @current
      end

      # @return [Integer] the process that created it
      attr_reader :pid

      def initialize
        @pid = Process.pid
        @nodes = Settings[:url].map { |url| Node.new(url, Settings[:token].to_s) }
        @timeout_s = Settings[:timeout_s]
        @is_down = Concurrent::AtomicBoolean.new(@nodes.empty?)
        @senders = Concurrent::ThreadPoolExecutor.new(
          max_threads: SENDERS, max_queue: QUEUE_LEN_MAX, fallback_policy: :discard
        )
      end

      # @param members [Hash] of the POST
      # @return [Hash] those of its response, or else the placeholder as `id`, and `is_off` if the
      #   server has no `[recordings]`
      def start(members)
        @is_down.true? ? unavailable : Context.with(nil) { post(members) }
      rescue CallError => e
        open_breaker(e)
        unavailable
      end

      # Sends a recording in the background.
      #
      # @param id [String]
      # @param name [String, nil]
      # @yieldreturn [String] its body
      # @return [void]
      def finish(id, name, &body)
        return if @senders.post { put(id, name || "a request", body) }

        Log.warn_once("#{QUEUE_LEN_MAX} recordings are waiting, so further pages become live " \
                      "only after a refetch; check the load of Tidings")
      rescue ThreadError
        Log.warn_once("a recording was not sent, because no thread could be started")
      end

      private

      def unavailable = { "id" => PLACEHOLDER, "is_off" => @failure_status == 404 }

      def post(members)
        node = @nodes.first
        response = node.call("POST", "/v1/recordings", JSON.generate(members), @timeout_s)
        parse_start(response) ||
          raise(CallError, "the response of #{node.address} is not from Tidings; set TIDINGS_URL")
      end

      def parse_start(response)
        members = JSON.parse(response)
        members if ID.match?(members["id"])
      rescue StandardError
        nil
      end

      def put(id, name, body)
        return if @is_down.true?

        @nodes.first.call("PUT", "/v1/recordings/#{id}", body.call, PUT_TIMEOUT_S)
      rescue CallError => e
        return open_breaker(e) unless e.status

        # A server forgets its recordings in a restart, and their pages refetch.
        Log.warn_once("the recording of #{name} was not accepted: #{e.message}") if e.status != 404
      rescue StandardError => e
        Log.warn_once("the recording of #{name} failed with #{e.class}")
      end

      def open_breaker(error)
        @failure_status = error.status
        return unless @is_down.make_true

        Log.write(:warn, "pages are served, but are not live: #{error.message}")
        Context.with(nil) { Thread.new { probe(error.status) } }
      rescue ThreadError
        @is_down.make_false
      end

      def probe(status)
        @nodes = @nodes.rotate
        sleep(Node::FIXES.key?(status) ? REFUSED_PROBE_INTERVAL_S : PROBE_INTERVAL_S)
        post({})
        @is_down.make_false
        Log.write(:info, "pages are live again")
      rescue CallError => e
        # A server that comes back with another configuration needs another fix.
        is_new_cause = e.status != status && Node::FIXES.key?(e.status)
        Log.warn_once("pages are still not live: #{e.message}") if is_new_cause
        @failure_status = status = e.status
        retry
      end
    end
  end
end
