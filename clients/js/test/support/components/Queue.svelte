<script>
  import { setStore, useMutation, useMutationQueue } from "@tidings/client/svelte";

  const { store } = $props();
  if (store) setStore(store);
  const queue = useMutationQueue();
  const like = useMutation("like");
</script>

<button onclick={() => $like.mutate({ id: 1, by: -99 })}>Fail</button>
{#each $queue.failed as { id, name } (id)}
  <button onclick={() => $queue.discard(id)}>Discard {name}</button>
{/each}
