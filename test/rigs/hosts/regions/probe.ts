/** Is loaded into each peer, and writes the moments of its roll-outs to its log. Polling would add traffic, and cannot pass NAT. */
import { Observer } from '../../../harness/observer.ts'

const FLUSH_MS = 250
/** Pino's log level for information. */
const INFO = 30

const observer = new Observer()
setInterval(() => {
  for (const moment of observer.take().moments) process.stderr.write(`${JSON.stringify({ moment, level: INFO })}\n`)
}, FLUSH_MS).unref()
