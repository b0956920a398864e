import { save } from "../../database.js";

async function submit(form) {
  "use server";
  const word = form.get("word");
  if (word.length < 3) return { error: "too short" };
  await save("form", word);
}

export default function Form() {
  return (
    <form action={submit}>
      <input name="word" />
    </form>
  );
}
