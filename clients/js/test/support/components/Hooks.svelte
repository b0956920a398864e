<script>
  import * as tidings from "@tidings/client/svelte";

  const { store, onRender } = $props();
  tidings.setStore(() => store);
  let n = $state(1);
  let events = $state(0);
  const query = tidings.useQuery("page", () => ({ n }), { limitParam: "n" });
  const record = tidings.useRecord("task", () => n);
  const channel = tidings.useChannel("team", { team: 1 }, { onEvent: () => events++ });
  const connection = tidings.useConnection();
  const like = tidings.useMutation(
    { name: "like" },
    { local: (tx, { id, by }) => tx.update("task", id, ({ likes }) => ({ likes: likes + by })) },
  );
  const setLimit = (limit) => (n = limit);
  $effect(() => {
    onRender({ query: $query, record: $record, channel: $channel, like: $like, events, setLimit });
  });
</script>

{$query.status} {$connection.phase}
