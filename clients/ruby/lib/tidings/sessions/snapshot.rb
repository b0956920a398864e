# frozen_string_literal: true

module Tidings
  module Sessions
    # A session as a request has loaded it.
    class Snapshot
      # The times of the last activity, as Sorcery and Devise store them.
      SORCERY_STAMP = "last_action_time"
      DEVISE_STAMP = "last_request_at"
      DEVISE_SCOPE = /\Awarden\.user\..+\.session\z/

      # @return [Symbol] `:stored`; `:new` without a cookie; or `:dead` if that names no session
      attr_reader :state

      def initialize(id, data, sent_id, has_cookie)
        @id = public_id(id)
        # A store responds to an unknown ID with another one.
        @state = :stored if id?(sent_id)
        @state ||= has_cookie ? :dead : :new
        @values = comparable(data)
        @restorable = data.slice("flash", SORCERY_STAMP, *data.keys.grep(DEVISE_SCOPE)).deep_dup
        @originals = data.deep_dup.transform_keys(&:to_s) if Context.visit&.refetch?
      end

      # @return [Boolean] true if the session had this ID
      def id?(id) = public_id(id) == @id

      # @param session [#to_hash]
      # @return [Array<String>]
      def changed_keys(session)
        values = comparable(session.to_hash)
        (values.keys | @values.keys).reject { |key| values[key] == @values[key] } - ["session_id"]
      end

      # @param session [#to_hash]
      # @return [Boolean] true if more has changed than any request changes
      def data_changed?(session) = (changed_keys(session) - %w[flash _csrf_token]).any?

      # @param session [#to_hash]
      # @return [Boolean] true if nothing has changed but times, which have advanced
      def renewal?(session)
        values = comparable(session.to_hash)
        changed_keys(session).all? { |key| Times.same_or_later?(@values[key], values[key], key) }
      end

      # @param session [#to_hash]
      # @return [Hash{String => Array<String>}] each replaced key, with its lost strings
      def replaced_values(session)
        values = comparable(session.to_hash).compact
        keys = values.keys & @values.compact.keys
        keys.grep_v(RULES[:activity_key]).grep_v(RULES[:bookkeeping_key])
            .reject { |key| Times.same_or_later?(@values[key], values[key], key) }
            .to_h { |key| [key, lost_strings(@values[key], values[key])] }
      end

      # @param session [#to_hash]
      # @return [Array<String>]
      def added_keys(session) = comparable(session.to_hash).compact.keys - @values.compact.keys

      # Puts back a value as a refetch has loaded it.
      #
      # @param key [String]
      # @return [void]
      def restore(session, key) = session[key] = @originals[key]

      # Puts back the pending messages, beside any new ones.
      #
      # @return [void]
      def restore_flash(session)
        pending = @restorable["flash"]
        return unless pending.is_a?(Hash) && id?(session.id)

        session["flash"] = pending.deep_merge(session["flash"].to_h)
      end

      # @return [void]
      def restore_stamps(session)
        @restorable.except("flash").each do |key, value|
          next unless session[key]

          is_scope = value.is_a?(Hash)
          session[key] = is_scope ? session[key].merge(value.slice(DEVISE_STAMP)) : value
        end
      end

      private

      def lost_strings(before, after)
        return [before].grep(String) - [after] unless before.is_a?(Hash) && after.is_a?(Hash)

        before.flat_map { |key, value| lost_strings(value, after[key]) }
      end

      def public_id(id) = id.respond_to?(:public_id) ? id.public_id : id

      # A deep copy without the stamps. JSON stores a symbol as a string, so those are equal.
      def comparable(data)
        copy(data).except(SORCERY_STAMP).to_h do |key, value|
          [key, DEVISE_SCOPE.match?(key) ? value.try(:except, DEVISE_STAMP).presence : value]
        end
      end

      def copy(value)
        case value
        when Hash then value.to_h { |key, item| [key.to_s, copy(item)] }
        when Array then value.map { |item| copy(item) }
        when String, Symbol then value.to_s.dup
        when Time, DateTime then value.iso8601(9)
        when nil, Integer, Float then value
        else [value.class, value.inspect]
        end
      end
    end
  end
end
