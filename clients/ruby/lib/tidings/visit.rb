# frozen_string_literal: true

module Tidings
  # One GET request, from its start to its recording. Its threads share it.
  #
  # Whether a response is a live page is known only when `tidings_script` is rendered, but its
  # recording must start before the first statement. So one starts unless the action's responses
  # have so far lacked the tag. If that guess is wrong, the page gets the placeholder and refetches.
  class Visit
    # Bounds how long a page stays stale if one of its statements could not be sent.
    INCOMPLETE_MAX_AGE_S = 60

    # @return [Recording::Statements]
    attr_reader :statements
    # @return [String] the path at which the application is mounted
    attr_reader :root_path
    # @return [Boolean, nil] true once a statement has written
    attr_accessor :has_written

    # @param request [ActionDispatch::Request]
    # @param pages [Concurrent::Map] for each action that has responded, whether it had the tag
    def initialize(request, pages)
      @pages = pages
      @root_path = request.script_name.presence || Rails.configuration.relative_url_root.to_s
      @is_refetch = Tidings.refetch?(request)
      @is_requested = @is_refetch || request.get_header("HTTP_TIDINGS_RECORD") == "1"
      @is_outermost = Middleware.outermost?(request.env)
      @started_at_ms = now_ms
      @statements = Recording::Statements.new
      @tables = Concurrent::Set.new
      @max_ages_s = Concurrent::Set.new
      @cache_hits = 0
      @lock = Mutex.new
    end

    # @return [Boolean]
    def refetch? = @is_refetch

    # @return [Boolean] true if every refusal passes through the middleware
    def outermost? = @is_outermost

    # @return [Boolean] true if the client has asked for a recording
    def requested? = @is_requested

    # @return [Boolean] true if `tidings_script` has been rendered
    def page? = @is_page

    # @return [Boolean] true if a successful response names a recording
    def live? = page? || requested?

    # @return [Boolean] true if statements are wanted
    def recording? = id != Recording::PLACEHOLDER

    # @return [Boolean]
    def over? = @is_over

    # @return [String]
    def id = @id || Recording::PLACEHOLDER

    # Starts the recording on the first call, if at all.
    #
    # @return [String] its ID, or the placeholder
    def start
      @id || @lock.synchronize { @id ||= decide }
    end

    # @param name [String] `controller#action`
    # @return [void]
    def enter_action(name)
      @name ||= name
      start
    end

    # @return [String] the ID for the page's tag
    def note_tag
      @is_page = true
      start
    end

    # @param count [Integer]
    # @return [void]
    def note_cache_hits(count)
      @cache_hits += count
    end

    # @param cause [String] completes "because"
    # @return [void]
    def note_missing(cause)
      return unless recording?

      @max_ages_s.add(INCOMPLETE_MAX_AGE_S)
      Log.warn_once("a statement of #{@name || "a request"} was not recorded because #{cause}, " \
                    "so its pages also refetch every #{INCOMPLETE_MAX_AGE_S} s; name its tables " \
                    "with `Tidings.follow`")
    end

    # @param tables [Array<String>]
    # @param max_age_s [Integer, nil]
    # @return [void]
    def follow(tables, max_age_s)
      start
      @tables.merge(tables)
      @max_ages_s.add(max_age_s) if max_age_s
    end

    # Ends a request whose response is not live, or is incomplete.
    #
    # @return [void]
    def abandon
      @is_over = true
    end

    # Ends a request whose successful response is complete.
    #
    # @return [void]
    def finish
      return if over?

      @is_over = true
      learn
      return unless live? && recording?

      note_missing("of the limits of a recording") unless statements.complete?
      members = { name: @name, duration_ms: now_ms - @started_at_ms, tables: @tables.sort,
                  max_age_s: @max_ages_s.min, cache_hits: @cache_hits }.compact
      Recording::Recorder.current.finish(id, @name) { statements.encode(members) }
    end

    private

    # Middleware can run a statement before the action is known. Those requests share the key nil.
    def decide
      @name_at_start = @name
      is_wanted = requested? || page? || @pages.fetch(@name) { !Rails.configuration.api_only }
      is_wanted ? Recording::Recorder.current.start(@name) : Recording::PLACEHOLDER
    end

    def learn
      if page?
        @pages[@name_at_start] = @pages[@name] = true
      elsif @id && !requested?
        @pages.put_if_absent(@name_at_start, false)
      end
    end

    def now_ms
      Process.clock_gettime(Process::CLOCK_MONOTONIC, :millisecond)
    end
  end
end
