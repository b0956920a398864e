export default { kit: { alias: { "@tidings/client": "../../../src" } } };
