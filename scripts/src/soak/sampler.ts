/** Loaded before a daemon: appends what it holds to a file at intervals, a line of JSON each time (SPEC K39). */
import { appendFileSync, readdirSync } from 'node:fs'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'

const path = process.env['UPSTART_SOAK_SAMPLES']!
const everyMs = Number(process.env['UPSTART_SOAK_EVERY_MS'])
setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

// Worker threads of the daemon load this module, too.
// Counted from the end of a sample: on a busy machine a collection may take the whole interval.
const timer = isMainThread ? setTimeout(sample, everyMs).unref() : undefined

function sample(): void {
  // Garbage that is not collected yet does not count.
  collect()
  const { heapUsed, external, rss } = process.memoryUsage()
  const [handles, descriptors] = [process.getActiveResourcesInfo().length, readdirSync('/proc/self/fd').length]
  const line = {
    atMs: performance.now(),
    heapKb: (heapUsed + external) / 1024,
    rssKb: rss / 1024,
    handles,
    descriptors
  }
  appendFileSync(path, `${JSON.stringify(line)}\n`)
  timer?.refresh()
}
