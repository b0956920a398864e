"use client";

import { useEffect, useState } from "react";

export default function Client() {
  const [team, setTeam] = useState("");
  useEffect(() => {
    fetch("/api/teams/fetched")
      .then((response) => response.json())
      .then(setTeam);
  }, []);
  return <p>{team}</p>;
}
