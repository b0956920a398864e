export default [{ path: "teams/:id", file: "team.jsx" }];
