# frozen_string_literal: true

module Tidings
  # One read, from its start to its recording. Its threads share it. A read-only request that is not
  # recorded has one too, which is sent only if it is stopped.
  #
  # Whether a response is a live page is known only when `tidings_script` is rendered, but its
  # recording must start before the first statement. So one starts unless the action's responses
  # have so far lacked the tag. If that guess is wrong, the page gets the placeholder and refetches.
  class Visit
    REPLACED_ID = /\A[A-Za-z0-9_-]{2,128}\z/
    REFUSED = "a request with `Tidings-Record` was not recorded, because its HTML document lacks " \
              'the tag; if it should be live, add the tag or `<meta name="tidings-recording">`'

    # @return [Recording::Gaps]
    attr_reader :gaps
    # @return [ReadOnly::Guard]
    attr_reader :guard
    # @return [Recording::Statements]
    attr_reader :statements
    # @return [String] the path at which the application is mounted
    attr_reader :root_path
    # @return [String, nil] the recording of the cached page that is served
    attr_reader :cached_id
    # @return [String, nil]
    attr_reader :tag_nonce
    # @return [Boolean, nil] true once a statement has written
    attr_accessor :has_written
    # @return [Writes, nil] those of a POST
    attr_accessor :writes

    # @param request [ActionDispatch::Request]
    # @param routes [Routes]
    # @param is_recorded [Boolean]
    def initialize(request, routes, is_recorded: true)
      @request = request
      @routes = routes
      @root_path = request.script_name.presence || Rails.configuration.relative_url_root.to_s
      @is_recorded = is_recorded
      @is_refetch = !is_recorded || Tidings.refetch?(request)
      @guard = ReadOnly::Guard.new(@is_refetch)
      @record_header = request.get_header("HTTP_TIDINGS_RECORD")&.b
      @is_outermost = Middleware.outermost?(request.env)
      @started_at_ms = now_ms
      @statements = Recording::Statements.new
      @gaps = Recording::Gaps.new
      @lock = Mutex.new
    end

    # @return [Sessions::Changes]
    def session_changes = @session_changes ||= Sessions::Changes.new(guard)

    # @return [Boolean] false if only its guard applies
    def recorded? = @is_recorded

    # @return [Boolean]
    def refetch? = @is_refetch

    # @return [Boolean] true if every refusal passes through the middleware
    def outermost? = @is_outermost

    # @return [Boolean] true if the client has asked for a recording
    def requested? = refetch? || @record_header == "1"

    # @return [Boolean] true if `tidings_script` has been rendered
    def page? = @is_page

    # @return [Boolean] true if a successful response names a recording
    def live? = page? || (requested? && !@is_document)

    # @return [Boolean] true if the server lets this refetch bypass caches
    def permitted? = refetch? && start && @has_permit

    # It does not change during an action, where `fragment_exist?` must agree with `cache`.
    #
    # @return [Boolean, nil]
    def bypass_cache? = @can_be_live && permitted?

    # Serves a cached page with its `recording`, unless that is out of date for a refetch, or lacks
    # the statements that have checked this user's access.
    #
    # @return [String, nil] that recording, if so
    def share(recording)
      has_login = @request.env.values_at("HTTP_COOKIE", "HTTP_AUTHORIZATION").any?
      return if has_login && !statements.empty?

      @cached_id = recording if !refetch? || (recording? && accepted?(recording))
    end

    # @return [Boolean] true if statements are wanted
    def recording? = id != Recording::PLACEHOLDER

    # @return [Boolean]
    def over? = @is_over

    # @return [void]
    def warn_of_late_write
      Log.warn_once("#{@name || "a request"} wrote after its refetch had ended, which was not " \
                    "stopped; make it before the response ends, or skip it in a refetch")
    end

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
      return if @name

      @name = name
      return unless recorded?

      kind = @routes.kind(name)
      is_ignored = kind == :document && !fragment?
      Refetch.ignore(@request) if is_ignored
      @can_be_live = !is_ignored && (kind != :data || @record_header)
      start
    end

    # @param nonce [String, nil]
    # @return [String] the ID for the page's tag
    def note_tag(nonce)
      @tag_nonce = nonce
      @is_page = true
      start
    end

    # @param headers [Hash]
    # @return [void]
    def note_response(headers)
      @is_document = !page? && !fragment? && Routes.document?(@request)
      gaps.cache_hits += 1 if headers["X-Rack-Cache"]&.match?(/\b(?:fresh|valid)\b/)
    end

    # Ends a request whose response is not live, or is incomplete.
    #
    # @return [void]
    def abandon
      @is_over = true
      guard.note_end_of_request
    end

    # Ends a request whose response is complete.
    #
    # @return [void]
    def finish
      is_whole = recorded? && !over?
      abandon
      learn if is_whole
      send_recording if guard.stopped? || (is_whole && live?)
    end

    private

    # htmx and Turbo can take a fragment from a whole document.
    def fragment? = @request.env.values_at("HTTP_HX_REQUEST", "HTTP_TURBO_FRAME").any?

    # Middleware can run a statement before the action is known. Those requests share the key nil.
    def decide
      @name_at_start = @name
      return Recording::PLACEHOLDER unless requested? || page? || page_expected?

      members = { name: @name, unrecorded: (true unless recorded?) }
      members.update(refetch: true, replaces: replaced_id) if refetch?
      adopt(Recording::Recorder.current.start(members.compact))
    end

    def adopt(response)
      @has_permit = response["bypass_cache"] == true
      guard.allowance = ReadOnly::Allowance.for(@request, response)
      # A POST can use up a token, which anyone could keep by claiming a refetch.
      session_changes.kept_keys = Array(response["keep_session_keys"]) unless writes
      response["id"]
    end

    def send_recording
      return if @is_sent || !recording?

      @is_sent = true
      gaps.check(statements)
      gaps.forgo_permit unless page? || @record_header
      members = { name: @name, duration_ms: now_ms - @started_at_ms, refetch: refetch?,
                  **guard.members, **session_changes.members, **gaps.report(@name) }.compact
      Recording::Recorder.current.finish(id, @name) { statements.encode(members) }
    end

    def accepted?(recording)
      members = { cached: recording, replaces: replaced_id, duration_ms: now_ms - @started_at_ms }
      Recording::Recorder.current.start(members.compact)["id"] == recording
    end

    def replaced_id = @record_header.to_s[REPLACED_ID]

    def page_expected?
      kind = @routes.kind(@name)
      kind ? kind == :page : !Rails.configuration.api_only
    end

    def learn
      return unless @id

      Log.warn_once(REFUSED) if @is_document && requested? && !refetch?
      kind = @is_document ? :document : :data
      [@name_at_start, @name].each { |name| @routes.learn(name, page? ? :page : kind) }
    end

    def now_ms
      Process.clock_gettime(Process::CLOCK_MONOTONIC, :millisecond)
    end
  end
end
