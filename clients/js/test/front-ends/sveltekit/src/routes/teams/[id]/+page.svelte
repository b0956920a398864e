<script>
  import { enhance } from "$app/forms";

  let { data, params } = $props();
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
<input />
<a href="/teams/{Number(params.id) + 1}">Next</a>
<form method="post" use:enhance><button>Add</button></form>
