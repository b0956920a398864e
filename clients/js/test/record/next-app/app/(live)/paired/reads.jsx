"use client";

import "./connect.js";
import { useEffect, useState } from "react";

const read = async (team) => (await fetch(`/api/teams/${team}`)).json();

/** Shows one team, and only loads another, as a closed search box would. */
export function Reads() {
  const [team, setTeam] = useState("");
  useEffect(() => {
    read("indexed").then(() => read("shown").then(setTeam));
  }, []);
  return <p>{team}</p>;
}
