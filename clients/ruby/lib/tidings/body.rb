# frozen_string_literal: true

module Tidings
  # A response body that can still run statements. Its visit ends when it is closed.
  class Body < Rack::BodyProxy
    # Rack 2.1 defines this, and later versions delegate it.
    undef_method :each if method_defined?(:each)

    def initialize(body, visit, headers = {})
      super(body) { visit.finish }
      @visit = visit
      @is_html = headers["Content-Type"].to_s.include?("html")
      @is_shareable = User.shareable?(headers["Cache-Control"].to_s)
    end

    # Delegates whichever of `each`, `call` and `to_ary` the body has.
    def method_missing(name, *arguments, &block) # rubocop:disable Style/MissingRespondToMissing
      block <<= method(:without_shared_user) if block && name == :each
      result = Context.with(@visit) { @body.public_send(name, *arguments, &block) }
      # Rack lets `to_ary` replace `close`. But for a stream, that of Rails 7.2 returns an
      # enumerator, and the server then calls `each`.
      return result unless name == :to_ary && result.is_a?(Array)

      @visit.finish
      result.map { |chunk| without_shared_user(chunk) }
    rescue StandardError
      @visit.abandon
      raise
    end
    ruby2_keywords :method_missing

    private

    # A tag that this request has not rendered came from a cache.
    def without_shared_user(chunk)
      @is_html && (@is_shareable || !@visit.page?) ? User.blank(chunk.to_s) : chunk
    end
  end
end
