// The Node.js client of connection_counter.py, which describes the protocol.
const net = require("net");

// On a loaded machine, the default of 250 ms would abandon connections that the backend has already accepted.
const connect = (host) => new Promise((resolve) => {
    const socket = net.connect({host, port: 80, autoSelectFamilyAttemptTimeout: 60000}, () => socket.destroy());
    socket.on("error", () => {}).on("close", (hasFailed) => resolve(!hasFailed));
});

require("readline").createInterface({input: process.stdin}).on("line", async (line) => {
    const [name, count] = line.split(" ");
    let connected = 0;
    for (let i = 0; i < Number(count); i++)
        connected += await connect(name);
    console.log(connected);
});
