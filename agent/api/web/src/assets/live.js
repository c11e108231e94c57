// @ts-check

/**
 * Holds the one live stream of a browser for all of its tabs, since browsers allow six connections to a host. Runs as
 * a shared worker or, where there is none, as the worker of one tab.
 *
 * A tab sends `{ stream }` to connect and `{ closed: true }` to leave. It gets `{ version }` with each event of the
 * stream, and `{ gone }` with the time since which the agent does not answer.
 */

/** The silence after which the stream counts as broken. The agent sends an event at least every ten seconds. */
const SILENCE_MS = 25_000;
const RETRY_MS = 1_000;

/** @type {Set<MessagePort>} */
const tabs = new Set();
/** @type {EventSource | undefined} */
let source;
let address = "";
let heardAt = 0;
let goneSince = 0;

/** @param {object} message */
function tell(message) {
  for (const tab of tabs) {
    tab.postMessage(message);
  }
}

function lost() {
  if (goneSince === 0) {
    goneSince = heardAt;
    tell({ gone: goneSince });
  }
}

function close() {
  source?.close();
  source = undefined;
}

function open() {
  close();
  heardAt = Date.now();
  const stream = new EventSource(address);
  source = stream;
  stream.onmessage = ({ data }) => {
    heardAt = Date.now();
    goneSince = 0;
    tell({ version: data });
  };
  stream.onerror = () => {
    lost();
    // The browser does not reconnect by itself after an error response, so open the stream again.
    if (stream.readyState === EventSource.CLOSED) {
      setTimeout(() => source === stream && open(), RETRY_MS);
    }
  };
}

// A paused agent or a cut network does not close the connection, so a long silence is the only sign of either.
setInterval(() => {
  if (source && Date.now() - heardAt > SILENCE_MS) {
    lost();
    open();
  }
}, SILENCE_MS / 5);

/** @param {MessageEvent} event */
function connect(event) {
  const tab = event.ports[0];
  if (!tab) {
    return;
  }
  tab.onmessage = ({ data }) => {
    if (data.closed) {
      tabs.delete(tab);
      if (tabs.size === 0) {
        close();
      }
      return;
    }
    tabs.add(tab);
    // A new stream has the cookie of the latest sign-in, and begins with the version that this tab may have missed.
    address = data.stream;
    open();
    if (goneSince > 0) {
      tab.postMessage({ gone: goneSince });
    }
  };
}

addEventListener("connect", (event) => connect(/** @type {MessageEvent} */ (event)));
addEventListener("message", connect);
