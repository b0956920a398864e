<script>
  import { superForm } from "sveltekit-superforms/client";

  let { data } = $props();
  // svelte-ignore state_referenced_locally
  const { form: edit, errors, enhance: enhanceEdit } = superForm(data.edit, { resetForm: false });
  // svelte-ignore state_referenced_locally
  const { form: reply, enhance: enhanceReply } = superForm(data.reply);
</script>

<h1>{data.title}</h1>
<form method="post" action="?/edit" use:enhanceEdit>
  <textarea name="notes" aria-label="Notes" bind:value={$edit.notes}></textarea>
  <output>{$errors.notes}</output>
  <button>Save</button>
</form>
<form method="post" action="?/reply" use:enhanceReply>
  <textarea name="comment" aria-label="Comment" bind:value={$reply.comment}></textarea>
  <button>Send</button>
</form>
