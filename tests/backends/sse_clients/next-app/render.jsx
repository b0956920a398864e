/** Gives the page its saved messages, as a server component would. */

import { createRoot } from "react-dom/client";
import { Chat } from "./app/chat.jsx";

const id = location.pathname.split("/").at(-1);
const { messages } = await (await fetch(`/api/chat/${id}`)).json();
createRoot(document.getElementById("root")).render(<Chat id={id} saved={messages} />);
