# frozen_string_literal: true

module Tidings
  # A response body that can still run statements. Its visit ends when it is closed.
  class Body < Rack::BodyProxy
    # The keys in `env` of the callbacks that a server runs after it has closed the body.
    CALLBACKS = %w[rack.after_reply rack.response_finished].freeze

    # Rack 2.1 defines this, and later versions delegate it.
    undef_method :each if method_defined?(:each)

    def initialize(body, visit, headers = {}, env = {})
      super(body) { finish_after(env.values_at(*CALLBACKS).compact) }
      @visit = visit
      @is_html = headers["Content-Type"].to_s.include?("html")
      @is_shareable = User.shareable?(headers["Cache-Control"].to_s)
    end

    # @return [void]
    def close = within_visit { super }

    # Delegates whichever of `each`, `call` and `to_ary` the body has.
    def method_missing(name, *arguments, &block) # rubocop:disable Style/MissingRespondToMissing
      block <<= method(:filter) if block && name == :each
      result = within_visit { @body.public_send(name, *arguments, &block) }
      abort_if_interrupted
      # Rack lets `to_ary` replace `close`. But for a stream, that of Rails 7.2 returns an
      # enumerator, and the server then calls `each`.
      return result unless name == :to_ary && result.is_a?(Array)

      close
      result.map { |chunk| without_shared_user(chunk) }
    rescue StandardError
      @visit.abandon
      raise
    end
    ruby2_keywords :method_missing

    private

    def within_visit(&) = Context.with(@visit) { @visit.guard.contain(&) }

    def filter(chunk)
      abort_if_interrupted
      without_shared_user(chunk)
    end

    # Servers take this error for a client that has left, and close the connection without logging.
    def abort_if_interrupted
      raise Errno::EPIPE if @visit.guard.interrupted?
    end

    def finish_after(lists)
      @pending = lists.sum(&:size)
      return @visit.finish if @pending.zero?

      lists.each do |list|
        list.map! { |callback| proc { |*arguments| run(callback, arguments) } }
      end
    end

    # After an error, a server can skip the remaining callbacks.
    def run(callback, arguments)
      within_visit { callback.call(*arguments) }
      @visit.finish if (@pending -= 1).zero?
    rescue StandardError
      @visit.finish
      raise
    end

    # A tag that this request has not rendered came from a cache.
    def without_shared_user(chunk)
      @is_html && (@is_shareable || !@visit.page?) ? User.blank(chunk.to_s) : chunk
    end
  end
end
