/** The page's references to the queries and writes. It imports only their type. */

import { references } from "@tidings/client/store";
import type { api as backend } from "@/server/sync";

export const api = references<typeof backend>({
  editIssue: {
    local(tx, edit) {
      tx.list(api.issues).update(edit.id, edit);
      tx.list(api.issue).update(edit.id, edit);
    },
  },
});
