// Serves a Node.js application on the socket of `sam-run --listen`, and drains on SIGTERM. See docs/deploying.md.

import { createServer } from 'node:http';

// An Express application, or any other (request, response) function, as `module.exports` or the default export.
import app from './app.js';

// Keep this above the longest healthy request, and at least 2 seconds below --stop-timeout.
const DRAIN_LIMIT_MS = 30_000;

// TypeScript's CommonJS output wraps the default export in an object.
const handler = typeof app === 'function' ? app : app.default;

// Unlike createServer(handler), on() throws if app.js has exported no function.
const server = createServer().on('request', handler).listen({ fd: 3 });

/**
 * Exits explicitly, because a database connection or a timer would keep Node.js running. If the application has work
 * that outlives a request, such as buffered writes, finish it here first. If that work is still going on at the
 * drain limit, this function is called a second time.
 *
 * @returns {void}
 */
function exit() {
    process.exit();
}

process.on('SIGTERM', () => {
    // Let keep-alive clients go, whether they send another request or not.
    server.prependListener('request', (_request, response) => response.setHeader('Connection', 'close'));
    server.keepAliveTimeout = 1;

    server.close(exit);
    setTimeout(exit, DRAIN_LIMIT_MS);
});
