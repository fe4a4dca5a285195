/** This module is preloaded into a daemon. It periodically appends the daemon's resource usage to a file, as JSON lines. */
import { appendFileSync, readdirSync } from 'node:fs'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'

const path = process.env['UPSTART_SOAK_SAMPLES']
// A rehearsal's process inherits the environment, and must not add its own samples.
delete process.env['UPSTART_SOAK_SAMPLES']
const everyMs = Number(process.env['UPSTART_SOAK_EVERY_MS'])
setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

// The daemon's worker threads also load this module, but must not sample. The interval starts at the end of each sample,
// because on a busy machine a garbage collection can take a whole interval.
const timer = isMainThread && path !== undefined ? setTimeout(sample, everyMs).unref() : undefined

function sample(): void {
  // Collect first, so that garbage is not counted.
  collect()
  const { heapUsed, external, rss } = process.memoryUsage()
  const handles = process.getActiveResourcesInfo().length
  const descriptors = readdirSync('/proc/self/fd').length
  const line = {
    atMs: performance.now(),
    heapKb: (heapUsed + external) / 1024,
    rssKb: rss / 1024,
    handles,
    descriptors
  }
  appendFileSync(path!, `${JSON.stringify(line)}\n`)
  timer?.refresh()
}
