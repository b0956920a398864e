import { createStore, TidingsProvider } from "@tidings/client/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Orders } from "./orders";

const store = createStore({ url: TIDINGS_URL });

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <TidingsProvider store={store}>
      <Orders />
    </TidingsProvider>
  </StrictMode>,
);
