export const TEAM = "query Team($id: Int!) { team(id: $id) { name } }";
export const NOTES = "query Notes($id: Int!) { notes(id: $id) { title } }";
export const ADD_NOTE = "mutation AddNote($id: Int!) { addNote(id: $id) }";
