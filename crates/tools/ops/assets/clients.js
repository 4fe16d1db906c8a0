// The users and client names that cause the most load.

import { h } from "./dom.js";
import * as format from "./format.js";
import { heading, scrollArea } from "./widgets.js";

const TITLE = "Busiest clients";
const NUMBERS = ["Connections", "CPU", "Commands/s", "Received/s", "Sent/s"];

/** @param {import("./types.js").Client[]} clients */
export function clientsView(clients) {
  const headers = ["User", "Client name", ...NUMBERS].map((name) =>
    h("th", { scope: "col", class: NUMBERS.includes(name) && "number" }, name));
  return [
    heading(TITLE, "all nodes, by CPU time"),
    scrollArea(TITLE, h("table", {},
      h("thead", {}, h("tr", {}, headers)),
      h("tbody", {}, clients.map(clientView)))),
  ];
}

/** @param {import("./types.js").Client} client */
function clientView(client) {
  const numbers = [
    format.count(client.connections),
    `${client.cpu_percent.toFixed(1)}%`,
    format.count(client.ops_per_sec),
    format.bytes(client.input_bytes_per_sec),
    format.bytes(client.output_bytes_per_sec),
  ];
  return h("tr", { key: `${client.user} ${client.name}` },
    h("td", {}, client.user),
    h("td", {}, client.name || format.UNKNOWN),
    numbers.map((text) => h("td", { class: "number" }, text)));
}
