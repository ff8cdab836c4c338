// The Node.js application of website.py. It behaves like mysite.py, and also has a timer.

const fs = require('node:fs');
const net = require('node:net');

const fault = fs.readFileSync('fault', 'utf8');
if (fault === 'crash') {
    throw new Error('this release is broken');
}

const redis = net.connect(process.env.REDIS_PORT, '127.0.0.1').setNoDelay().resume();
setInterval(() => redis.write('PING\r\n'), 1000);

module.exports = (request, response) => {
    if (fault === 'hang' || request.url === '/hang') {
        fs.writeFileSync('hung', '');
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }
    if (request.url === '/stream') {
        response.write('the first of many events');
        return;
    }
    if (request.url === '/large') {
        response.end(Buffer.alloc(40e6));
        return;
    }

    redis.write(`INCR ${request.url}\r\n`);
    response.statusCode = fault === '500' ? 500 : 200;
    setTimeout(() => response.end(fs.readFileSync(`${process.env.PWD}/version`)), 50);
};
