<script>
  import { setStore, useMutation, usePages, useQuery } from "@tidings/client/svelte";

  const props = $props();
  setStore(() => props.store);
  let owner = $state("one");
  const preloaded = useQuery(() => props.preloaded);
  const handle = useQuery(() => props.handle);
  const pages = usePages(() => props.firstPage, { by: ["id"], size: 2 });
  const some = useQuery("some", () => ({ owners: [owner] }), { keepPrevious: true });
  const act = useMutation(() => globalThis.action(), {
    local: (tx) => tx.update("task", 1, { likes: 9 }),
  });
  const show = (list, column) => list.map((row) => row[column]).join();
  $effect(() => props.onRender(show($preloaded.rows, "likes"), show($some.rows, "id")));
</script>

<p>preloaded {show($preloaded.rows, "likes")};</p>
<p>handle {show($handle.rows, "likes")};</p>
<p>pages {show($pages.rows, "id")};</p>
<p>some {show($some.rows, "id")};</p>
<p>error {$act.error?.message};</p>
{#if $pages.hasMore}<button onclick={$pages.loadMore}>More</button>{/if}
<button onclick={() => (owner = "two")}>Filter</button>
<button onclick={() => $act.mutate({})}>Act</button>
