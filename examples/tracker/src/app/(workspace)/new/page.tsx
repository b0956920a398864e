import { Header } from "@/components/header";
import { createIssue } from "@/server/actions";

export default function NewIssue() {
  return (
    <>
      <Header title="New issue" />
      <form className="compose new-issue" action={createIssue}>
        <label>
          Title <input name="title" required pattern=".*\S.*" maxLength={200} />
        </label>
        <label>
          Description <textarea name="description" rows={6} maxLength={5000} />
        </label>
        <button type="submit" className="primary">
          Create issue
        </button>
      </form>
    </>
  );
}
