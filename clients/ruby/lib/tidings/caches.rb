# frozen_string_literal: true

module Tidings
  # A cache hit hides statements. With the server's permit, a refetch misses the fragment and
  # collection caches, and so renews their entries. Other values can be tokens or limits, so a hit
  # on those only makes the page refetch when the entry expires.
  module Caches
    RECORDING = /(?<=<meta name="tidings-recording" content=")[\w-]+/

    class << self
      # @return [void]
      def install
        Hooks.attach(ActiveSupport::Cache::Store, Values)
        ActiveSupport.on_load(:action_controller, run_once: true) do
          Hooks.attach(AbstractController::Caching::Fragments, Fragments)
        end
        ActiveSupport.on_load(:action_view) do
          Hooks.attach(ActionView::PartialRenderer, Collections)
        end
      end

      # @return [Boolean, nil]
      def bypass? = Context.visit&.bypass_cache?

      # @return [Boolean] true if a fragment has the tag, and hides every statement of its page
      def whole_page?(fragment) = tagged?(fragment) && fragment.include?("</body>")

      # @return [Boolean]
      def tagged?(fragment)
        fragment.is_a?(String) && fragment.valid_encoding? && Script::TAG.match?(fragment)
      end

      # @return [Object] truthy if a whole page is served with the recording that has rendered it
      def share(fragment)
        recording = fragment[RECORDING] if whole_page?(fragment)
        recording && recording != Recording::PLACEHOLDER && Context.visit&.share(recording)
      end

      # @param count [Integer]
      # @return [void]
      def note_hits(count)
        Context.visit&.gaps&.cache_hits += count
      end
    end

    # For all cache stores.
    module Values
      # @return [Hash]
      def fetch_multi(*names)
        return super unless block_given? && (visit = Context.visit)

        ttl = options.to_h.merge(names.dup.extract_options!)[:expires_in]
        misses = 0
        values = super(*names) { |name| yield(name).tap { misses += 1 } }
        visit.gaps.note_cached_value(ttl&.to_f) if values.size > misses
        values
      end

      private

      # Only a hit of `fetch` calls this. A raw entry does not know when it expires.
      def get_entry_value(entry, *arguments)
        if (visit = Context.visit)
          life = entry.expires_at&.then { |time| time.to_f - Time.now.to_f }
          visit.gaps.note_cached_value((life || arguments.last[:expires_in])&.to_f)
        end
        super
      end
    end

    # For the renderers of partials.
    module Collections
      # @return [#read_multi]
      def collection_cache = Context.visit ? CollectionCache.new(super) : super
    end

    # The store of `render collection:, cached: true`.
    class CollectionCache < SimpleDelegator
      # @return [Hash]
      def read_multi(...)
        Caches.bypass? ? {} : super.tap { |hits| Caches.note_hits(hits.size) }
      end
    end

    # For controllers.
    module Fragments
      # Templates, action caching and Jbuilder all access the cache within this method.
      #
      # @return [Object] the block's value
      def instrument_fragment_cache(operation, *)
        return if operation == :exist_fragment? && Caches.bypass?

        result = super
        return result unless result && operation == :read_fragment
        return if !Caches.share(result) && Caches.bypass?

        Caches.note_hits(1)
        result
      end

      # @return [Object, nil] the fragment, in which a tag no longer has the ID of another page
      def read_fragment(...)
        fragment = super
        return fragment unless Caches.tagged?(fragment)

        # Without its own recording, a whole page must refetch.
        id = Context.visit&.cached_id || Recording::PLACEHOLDER if Caches.whole_page?(fragment)
        fragment.to_str.gsub(Script::TAG) { Script.tag(self, id) }.html_safe
      end
    end
  end
end
