/**
 * Marks the lines with which a program logs the peer's own health checks, so that `upstart logs` can leave them out.
 *
 * The request carries no mark of its own, because a changed URL could bypass the program's health handler, and most access logs
 * omit headers. A line is therefore marked only if all of the following hold, and is never changed or dropped:
 *
 * 1. It names a request for the health path, and arrived during a check that passed, or just after that check.
 * 2. No client requested that path at about the same time, and the program logged no second such request.
 * 3. The previous check met these conditions with the same lines, apart from their numbers. The first check is thus never marked.
 */
import type { OutputLine } from './output-log.ts'

/** How far apart a response and the line that logs it may be. */
const LAG_MS = 250

interface Check {
  readonly path: string
  readonly begunAt: number
  /** The lines since the first one that names the request. They wait, so that the output keeps its order. */
  readonly held: OutputLine[]
  hasPassed: boolean
  timer?: NodeJS.Timeout
}

/** Besides the line of its access log, Django prints a warning for a path that the application does not have. */
function classify({ text }: OutputLine, path: string): 'request' | 'not found' | undefined {
  if (text.trim() === `Not Found: ${path}`) return 'not found'
  // biome-ignore lint/suspicious/noControlCharactersInRegex: Access logs are often coloured.
  const words = text.split(/\x1b\[[\d;]*m|[\s"'=,|]+/)
  return words.includes('GET') && words.includes(path) ? 'request' : undefined
}

/** Removes what differs between two checks, such as times, durations, ports and hexadecimal ids. */
const shapeOf = ({ text }: OutputLine): string => text.replace(/[\da-f.-]+/g, (run) => (/\d/.test(run) ? '0' : run))

export class HealthCheckLines {
  readonly #write: (line: OutputLine) => void
  #check: Check | undefined
  /** The shape of the previous check's lines, or an empty string if they could not be attributed to it. */
  #previous = ''
  #clientAt = Number.NEGATIVE_INFINITY
  #isAnnounced = false

  /** @param write receives every line, in order */
  constructor(write: (line: OutputLine) => void) {
    this.#write = write
  }

  add(line: OutputLine): void {
    const check = this.#check
    if (check !== undefined && (check.held.length > 0 || classify(line, check.path) !== undefined))
      check.held.push(line)
    else this.#write(line)
  }

  /** Runs a health check, and watches the output in the meantime. */
  async watch(path: string, run: () => Promise<unknown>): Promise<void> {
    this.flush()
    const check: Check = { path, begunAt: performance.now(), held: [], hasPassed: false }
    this.#check = check
    try {
      await run()
      check.hasPassed = true
    } finally {
      if (this.#check === check) check.timer = setTimeout(() => this.#conclude(), LAG_MS).unref()
    }
  }

  /** Called when a client's request for the health path has ended. */
  onClientProbe(): void {
    this.#clientAt = performance.now()
  }

  /** Writes the waiting lines without marks. */
  flush(): void {
    if (this.#check === undefined) return
    this.#check.hasPassed = false
    this.#conclude()
  }

  #conclude(): void {
    const { path, begunAt, held, hasPassed, timer } = this.#check!
    this.#check = undefined
    clearTimeout(timer)
    const named = held.filter((line) => classify(line, path) !== undefined)
    const isSingle = new Set(named.map((line) => classify(line, path))).size === named.length
    const isAlone = this.#clientAt < begunAt - LAG_MS
    // The order of stdout and stderr varies.
    const shape = hasPassed && isSingle && isAlone ? named.map(shapeOf).sort().join('\n') : ''
    const isMarked = shape !== '' && shape === this.#previous
    this.#previous = shape
    if (isMarked) this.#announce(held[0]!)
    for (const line of held) this.#write(isMarked && named.includes(line) ? { ...line, isHealthCheck: true } : line)
  }

  #announce({ at, by }: OutputLine): void {
    if (this.#isAnnounced) return
    this.#isAnnounced = true
    const text = `${by} logs each of the peer's health checks; "upstart logs" shows further ones only with --all`
    this.#write({ at, by: 'peer', text })
  }
}
