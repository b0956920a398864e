import type { ReactNode } from "react";
import "./tracker.css";

export const metadata = { title: "Tracker" };

export default function RootLayout({ children }: { children: ReactNode }) {
  return (
    <html lang="en">
      <body>{children}</body>
    </html>
  );
}
