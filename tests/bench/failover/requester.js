// The Node.js client of the failover benchmark. requester.py describes the interface.
const http = require('http');

const [timeoutMs, ...streams] = process.argv.slice(2);

function fetchBody(name) {
    return new Promise((resolve, reject) => {
        const options = {host: name, agent: false, signal: AbortSignal.timeout(Number(timeoutMs))};
        http.get(options, response => {
            let body = '';
            response.on('data', part => body += part);
            response.on('end', () => resolve(body.trim()));
            response.on('error', reject);
        }).on('error', reject);
    });
}

async function request(label, name) {
    const start = Date.now();
    const response = await fetchBody(name).catch(error => error.name);
    console.log(`${label} ${start} ${Date.now() - start} ${response}`);
}

function repeat(stream) {
    const [label, periodMs, , name] = stream.split(',');
    request(label, name);
    const timer = setInterval(request, Number(periodMs), label, name);
    process.stdin.on('end', () => clearInterval(timer));
}

console.log('ready');
process.stdin.once('data', () => streams.forEach(repeat));
