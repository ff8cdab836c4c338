// A callback of the event loop never returns.
function parseForever() {
    for (;;) {
    }
}

console.log("hanging");
setTimeout(parseForever, 10);
