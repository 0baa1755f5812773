import { defineConfig } from "orval";

export default defineConfig({
  sluice: {
    input: "made/api.json",
    output: { target: "made/orval.ts", client: "fetch", baseUrl: { runtime: "process.env.SLUICE_URL" } },
  },
});
