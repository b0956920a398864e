# frozen_string_literal: true

module Tidings
  # Saves what a refetch changes in its session, but nothing for the mere visit.
  #
  #   it only reads, or replaces a time with a later one   nothing is saved, and no cookie is sent
  #   it deletes `:once`, while another tab sets `:cart`   both changes are kept
  #   its session has ended, before or during it           nothing is saved
  #   it creates a CSRF token after its session has ended  the new session gets a `SpareCookie`
  #   it signs in a remembered user                        the session is saved as usual
  #
  # Signing in makes the user's other tabs refetch with the old cookie. A new session in their
  # responses would replace the login. That includes a login page to which they are redirected,
  # even if it is not live.
  module Sessions
    class << self
      # @return [void]
      def install
        require "rack/session/abstract/id"
        Hooks.attach(Rack::Session::Abstract::Persisted, Store)
      end

      # @param request [Rack::Request]
      # @return [Hash] the `Snapshot` of each store that has loaded a session
      def snapshots(request) = request.env["tidings.sessions"] ||= {}.compare_by_identity

      # Prepares the session of a refetch for saving.
      #
      # @param snapshot [Snapshot, nil]
      # @param request [Rack::Request]
      # @param cookie_name [String]
      # @yieldreturn [Array] the ID and data that the store has now
      # @return [Boolean] false if it must not be saved
      def reconcile(snapshot, request, cookie_name, &)
        session = request.session
        is_replaced = session.options.values_at(:renew, :drop).any?
        return is_replaced unless snapshot

        snapshot.restore_flash(session) if Tidings.refetch?(request)
        return save_over_dead?(snapshot, request, cookie_name) if snapshot.state == :dead
        return true if is_replaced || !snapshot.id?(session.id)

        snapshot.restore_stamps(session)
        !renewal?(snapshot, request) && merge(snapshot, session, &)
      end

      private

      def renewal?(snapshot, request)
        Tidings.refetch?(request) && snapshot.renewal?(request.session)
      end

      # The page's forms would be refused if their CSRF token were discarded.
      def save_over_dead?(snapshot, request, cookie_name)
        return true if request.env[Refetch::IS_RELOAD] || request.session.options[:renew]

        changed = snapshot.changed_keys(request.session)
        return true if changed.any?(RULES[:user_key])
        return false unless Tidings.refetch?(request) && changed.any?(RULES[:csrf_key])

        request.env[SpareCookie::NEEDED_FOR] = cookie_name
        true
      end

      def merge(snapshot, session, &)
        changed = snapshot.changed_keys(session)
        return changed.any? if changed.empty? || snapshot.state == :new

        id, stored = uncached(&)
        return false unless snapshot.id?(id)

        (snapshot.changed_keys(stored) - changed).each do |key|
          session[key] = stored.stringify_keys[key]
        end
        true
      end

      # The request's query cache and local cache still have a session that was deleted.
      def uncached(&)
        ActiveRecord::Base.clear_query_caches_for_current_thread if defined?(ActiveRecord::Base)
        Rails.cache.respond_to?(:with_local_cache) ? Rails.cache.with_local_cache(&) : yield
      end
    end

    # For the base class of all session stores.
    module Store
      def initialize(...)
        super
        # The cookie store overrides `load_session` without calling `super`.
        Hooks.attach(singleton_class, Loading)
      end

      # @return [void]
      def commit_session(request, _response)
        visit = Context.visit
        return super unless visit

        snapshot = Sessions.snapshots(request)[self]
        if snapshot
          visit.has_written ||= snapshot.data_changed?(request.session)
          visit.session_changes.note(snapshot, request.session)
        end
        return super unless visit.refetch?

        super if Sessions.reconcile(snapshot, request, key) { load_session(request) }
      end
    end

    # For each session store.
    module Loading
      # @return [Array] the session's ID and data
      def load_session(request)
        return super unless Context.visit

        sent_id = request.session.id
        super.tap do |id, data|
          has_cookie = request.cookies.key?(key)
          Sessions.snapshots(request)[self] ||= Snapshot.new(id, data, sent_id, has_cookie)
        end
      end
    end
  end
end
