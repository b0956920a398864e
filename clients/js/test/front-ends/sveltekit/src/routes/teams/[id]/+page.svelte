<script>
  import { enhance } from "$app/forms";

  let { data, params } = $props();
  let name = $derived(data.team.name);
</script>

<main>
  <h1>{data.team.name}</h1>
  {#await data.notes}
    <p>Loading</p>
  {:then notes}
    <output>{notes.map((note) => note.title).join()}</output>
  {:catch}
    <p>Error</p>
  {/await}
</main>
<input data-tidings-draft="off" />
<form><textarea bind:value={name}></textarea></form>
<a href="/teams/{Number(params.id) + 1}">Next</a>
<form method="post" use:enhance><button>Add</button></form>
