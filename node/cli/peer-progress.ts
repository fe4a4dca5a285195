/**
 * Shows what each peer is doing while a command waits for the fleet. On a terminal, each peer has one line that is
 * updated in place. In a pipe, each change is printed as a new line. The output goes to stderr, so stdout keeps only the result.
 */
import { styleText } from 'node:util'
import { formatSome } from '../../src/format.ts'
import { cut, oneLine, table } from '../base/os/text-layout.ts'
import { type Screen, sanitized, scoped, type Terminal } from './command-output.ts'

/** The symbol and the colour of each state, in the order in which the states get a place on a crowded screen. */
const STATES = {
  failed: ['✗', 'red'],
  active: ['●', 'cyan'],
  waiting: ['○', 'gray'],
  done: ['✓', 'green']
} as const

export interface PeerLine {
  /** The name of the peer, which must be unique among the lines. */
  name: string
  state: keyof typeof STATES
  /** A short column between the name and the text, such as the version. */
  label?: string
  /** What the peer is doing, in a few words. */
  text: string
  /** A figure that changes all the time, such as a countdown. In a pipe, a change of this figure does not print a new line. */
  figure?: string | undefined
}

export interface ProgressFrame {
  /** A summary of all lines. It is shown only on a terminal. */
  title: string
  lines: readonly PeerLine[]
  /** A remark that is not about one peer, for example that the fleet has stopped responding. */
  note?: string | undefined
}

export interface PeerProgress {
  show(frame: ProgressFrame): void
  /** Leaves the last frame on the screen. Nothing else may be printed between `show` and this call. */
  close(): void
  /** Like `close`, but removes the last frame from a terminal. */
  erase(): void
}

/** The maximum number of peers that a terminal shows. The others are counted in one line. */
const MAX_ON_SCREEN = 20
/** If more peers than this make the same change at once, a pipe gets one line for all of them. */
const MAX_ALIKE = 8

/** @param lastingMs how long an activity or a note has to last before a pipe gets it. A peer's success or failure is printed at once. */
export async function openPeerProgress(terminal: Terminal, lastingMs = 0): Promise<PeerProgress> {
  const screen = terminal.screen?.()
  return screen === undefined ? appendChanges(terminal, lastingMs) : await updateInPlace(screen, terminal)
}

/** Names and texts come from other peers, so they must not be able to move the cursor or to add lines. */
const safe = (text: string): string => sanitized(oneLine(text))

const textOf = ({ text, figure }: PeerLine): string => safe(figure === undefined ? text : `${text} (${figure})`)

async function updateInPlace(screen: Screen, terminal: Terminal): Promise<PeerProgress> {
  const { createLogUpdate } = await import('log-update')
  // A hidden cursor would stay hidden if the command is killed.
  const draw = createLogUpdate(screen, { showCursor: true })
  let height = 0
  return {
    show(frame) {
      const peers = frame.lines.map((line) => ({ ...line, text: scoped(terminal, line.text) }))
      const note = frame.note === undefined ? {} : { note: scoped(terminal, frame.note) }
      const lines = layOut({ ...frame, lines: peers, ...note }, screen)
      // log-update redraws only the lines that differ, and does not move the lines below an inserted or removed line.
      if (lines.length !== height) draw.clear()
      height = lines.length
      draw(lines.join('\n'))
    },
    close: () => draw.done(),
    erase: () => draw.clear()
  }
}

function layOut({ title, lines, note }: ProgressFrame, screen: Screen): string[] {
  const fit = (text: string): string => cut(text, screen.columns - 1)
  const paint = (style: Parameters<typeof styleText>[0], text: string): string =>
    screen.hasColors() ? styleText(style, text, { validateStream: false }) : text
  // The title, the count of hidden peers, the note and the cursor each need a row.
  const room = Math.max(1, Math.min(MAX_ON_SCREEN, screen.rows - 4))
  const byState = Object.keys(STATES).flatMap((state) => lines.filter((line) => line.state === state))
  const hidden = byState.slice(room)
  const shown = lines.filter((line) => !hidden.includes(line))
  const hasLabels = shown.some(({ label }) => label !== undefined)
  const rows = table(
    shown.map((line) => [safe(line.name), ...(hasLabels ? [safe(line.label ?? '')] : []), textOf(line)])
  ).split('\n')
  const counts = [...Map.groupBy(hidden, ({ state }) => state)].map(([state, some]) => `${some.length} ${state}`)
  return [
    paint('bold', fit(safe(title))),
    ...shown.map(({ state }, at) => {
      const [symbol, colour] = STATES[state]
      return `  ${paint(colour, symbol)} ${cut(rows[at]!, screen.columns - 5)}`
    }),
    ...(hidden.length === 0 ? [] : [fit(`  … and ${hidden.length} more: ${counts.join(', ')}`)]),
    ...(note === undefined ? [] : [paint('yellow', fit(`  ${safe(note)}`))])
  ]
}

/** A command may follow the peers in several stages, and its clock runs through all of them. */
const starts = new WeakMap<Terminal, number>()

function appendChanges(terminal: Terminal, lastingMs: number): PeerProgress {
  const startedAt = starts.getOrInsertComputed(terminal, () => performance.now())
  const printed = new Map<string, string>()
  let lastNote: string | undefined
  const changeOf = ({ label = '', text }: PeerLine): string => `${label}\n${text}`
  const seen = new Map<string, { text: string; since: number }>()
  const hasLasted = (name: string, text: string): boolean => {
    if (seen.get(name)?.text !== text) seen.set(name, { text, since: performance.now() })
    return performance.now() - seen.get(name)!.since >= lastingMs
  }
  const isDue = (line: PeerLine): boolean =>
    hasLasted(line.name, changeOf(line)) || line.state === 'done' || line.state === 'failed'
  const print = (...cells: string[]): void => {
    const seconds = Math.floor((performance.now() - startedAt) / 1000)
    const elapsed = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`
    terminal.error(`${[elapsed.padStart(6), ...cells].join('  ')}\n`)
  }
  return {
    show({ lines, note }) {
      const busy = lines.find(({ state }) => state === 'active') ?? lines.find(({ state }) => state === 'waiting')
      // A pipe shows this only in a heartbeat.
      if (terminal.isPiped?.() === true) terminal.progress?.(note ?? (busy ? `${busy.name}: ${textOf(busy)}` : ''))
      const width = (pick: (line: PeerLine) => string): number => Math.max(...lines.map((line) => pick(line).length))
      const nameWidth = width(({ name }) => name)
      const labelWidth = width(({ label = '' }) => label)
      const changed = lines.filter((line) => isDue(line) && printed.get(line.name) !== changeOf(line))
      for (const alike of Map.groupBy(changed, changeOf).values()) {
        const names = alike.map(({ name }) => name)
        for (const line of alike.length > MAX_ALIKE ? [{ ...alike[0]!, name: formatSome(names) }] : alike) {
          const label = labelWidth === 0 ? [] : [safe(line.label ?? '').padEnd(labelWidth)]
          print(safe(line.name).padEnd(nameWidth), ...label, textOf(line))
        }
      }
      for (const line of changed) printed.set(line.name, changeOf(line))
      if (!hasLasted('', note ?? '')) return
      if (note !== undefined && note !== lastNote) print(safe(note))
      lastNote = note
    },
    close: () => undefined,
    erase: () => undefined
  }
}
