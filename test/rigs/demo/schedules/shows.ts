/** `scripts/demo --schedule`: for each schedule the line that an author writes, and how it is found out whether it held. */
import { setTimeout as delay } from 'node:timers/promises'
import { mostAtOnce, now, runs, type Seen } from '../../../harness/audit.ts'
import { CounterReleases } from './counter-releases.ts'

export interface Finding {
  held: boolean
  text: string
}

export interface Show {
  title: string
  /** As an author writes it. */
  schedule: string
  broken?: boolean
  /** The schedule of a class that comes with it, given its version. */
  reader?: (version: number) => string
  modules?: Readonly<Record<string, string>>
  /** The upgrade is injected by `play`, when the time has come. @default false: it is injected before */
  late?: boolean
  play(stage: CounterReleases, release: () => Promise<void>): Promise<Finding[]>
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`
const find = (held: boolean, text: string): Finding => ({ held, text })

const all = (stage: CounterReleases): Finding => {
  const upgraded = stage.actors.filter(runs(stage.version)).length
  return find(upgraded === stage.actors.length, `${upgraded} of ${stage.actors.length} peers run the new version`)
}
const saysOf =
  (pattern: RegExp) =>
  ({ object }: Seen) =>
    pattern.test(object?.reason ?? '')
const siteOf = ({ member }: Seen): string => member.group

/** The window opens every ten seconds, for six. */
const EVERY_MS = 10_000
const OPEN_MS = 6_000
/** Between the decision to stop and the stop lie a durable write and a message to the object's process. */
const STOPPING_MS = 1_000

const CANARIES = 2

/** Phases of an object that waits. */
const IDLE: ReadonlySet<string> = new Set(['idle', 'fetching', 'waiting'])

const ONE_BY_ONE = `import type { ScheduleContext } from 'upstart-peer'

export default ({ self, group, version }: ScheduleContext) => {
  const before = group.find((one) => one.peer < self.peer && (one.version < version || !one.serving))
  return before === undefined ? { go: true } : { wait: \`for \${before.peer.slice(-6)}\` }
}
`

export const SHOWS: Readonly<Record<string, Show>> = {
  manual: {
    title: 'no peer upgrades before an operator approves',
    schedule: '{ when: manual(), constraints: [] }',
    async play(stage) {
      await stage.until('all peers wait for the approval', saysOf(/^waits for an approval/))
      const approvedMs = now()
      await stage.operator.state(stage.address, 'approve', String(stage.version))
      await stage.upgraded()
      const [first] = stage.outages
      return [all(stage), find(first!.fromMs >= approvedMs, 'no peer stopped before the approval')]
    }
  },
  window: {
    title: 'peers upgrade only during a window, which is open for six of every ten seconds',
    schedule: `{ when: window({ cron: '*/10 * * * * *', duration: '6s' }), constraints: [] }`,
    late: true,
    async play(stage, release) {
      // It comes while the window is closed.
      await delay((EVERY_MS + OPEN_MS - (now() % EVERY_MS)) % EVERY_MS)
      await release()
      await stage.upgraded()
      const odd = stage.outages.filter(({ fromMs }) => fromMs % EVERY_MS > OPEN_MS + STOPPING_MS)
      return [all(stage), find(odd.length === 0, `${odd.length} peers stopped while the window was closed`)]
    }
  },
  rolling: {
    title: 'peers upgrade immediately, but only one member of a group is down at a time',
    schedule: `{ when: immediately(), constraints: [rolling({ by: 'group', unavailable: 1 })] }`,
    async play(stage) {
      await stage.upgraded()
      const groups = [...Map.groupBy(stage.outages, ({ actor }) => siteOf(actor)).values()]
      const most = Math.max(...groups.map((one) => mostAtOnce(one.map((stretch) => [stretch]))))
      return [all(stage), find(most === 1, `at most ${most} member of a group was down at a time`)]
    }
  },
  'big-flip': {
    title: 'one half of the fleet upgrades, then the other half',
    schedule: `{ when: domains({ by: 'site', order: ['a', 'b'] }), constraints: [] }`,
    async play(stage) {
      await stage.upgraded()
      const stretches = stage.outages
      const lastMs = Math.max(...stretches.filter(({ actor }) => siteOf(actor) === 'a').map(({ toMs }) => toMs))
      const firstMs = Math.min(...stretches.filter(({ actor }) => siteOf(actor) === 'b').map(({ fromMs }) => fromMs))
      const text = `site b began ${seconds(firstMs - lastMs)} after all of site a was serving again`
      return [all(stage), find(firstMs > lastMs, text)]
    }
  },
  'servers-first': {
    title: 'a class that calls the counters starts only after all counters have upgraded',
    schedule: `{ when: gradual({ over: '5s' }), constraints: [] }`,
    reader: (version) => `{ when: after({ class: 'Counter', version: ${version} }), constraints: [] }`,
    async play(stage) {
      const isReader = (actor: Seen): boolean => siteOf(actor) === 'b'
      // Before it was last seen without a reader none had begun.
      const without = new Map<Seen, number>()
      await stage.until('the readers serve', (actor) => {
        const reader = actor.status?.objects['Reader']
        const begun = reader !== undefined && (reader.version > 0 || !IDLE.has(reader.phase))
        if (!begun) without.set(actor, actor.askedMs)
        return !isReader(actor) || reader?.serving === true
      })
      await stage.upgraded()
      const lastMs = Math.max(...stage.outages.map(({ toMs }) => toMs))
      const readers = stage.actors.filter(isReader)
      const late = readers.filter((actor) => (without.get(actor) ?? 0) >= lastMs).length
      return [
        all(stage),
        find(
          late === readers.length,
          `${late} of ${readers.length} readers started after the last counter had upgraded`
        )
      ]
    }
  },
  custom: {
    title: 'custom code in the bundle upgrades the members of a site one at a time, ordered by id',
    schedule: `{ when: custom('./schedule.ts'), constraints: [] }`,
    modules: { 'schedule.ts': ONE_BY_ONE },
    async play(stage) {
      await stage.upgraded()
      const sites = [...Map.groupBy(stage.outages, ({ actor }) => siteOf(actor)).values()]
      const inOrder = sites.filter((site) =>
        site.every((one, at) => {
          const before = site[at - 1]
          return before === undefined || (before.actor.member.peer < one.actor.member.peer && before.toMs < one.fromMs)
        })
      )
      return [
        all(stage),
        find(inOrder.length === sites.length, `${inOrder.length} of ${sites.length} sites upgraded in that order`)
      ]
    }
  },
  pause: {
    title: 'an operator pauses a rollout midway and then resumes it',
    schedule: `{ when: gradual({ over: '10s' }), constraints: [] }`,
    async play(stage) {
      const isDone = runs(stage.version)
      await stage.until('the first peer has upgraded', () => stage.actors.some(isDone))
      await stage.operator.state(stage.address, 'pause', '--note', 'investigating')
      const isPaused = saysOf(/^paused by statement/)
      await stage.until('the others are paused', (actor) => isDone(actor) || isPaused(actor))
      const pausedMs = now()
      const held = stage.actors.filter((actor) => !isDone(actor)).length
      await delay(3_000)
      const resumedMs = now()
      await stage.operator.state(stage.address, 'resume')
      await stage.upgraded()
      const between = stage.outages.filter(({ fromMs }) => fromMs > pausedMs && fromMs < resumedMs)
      return [
        all(stage),
        find(held > 0, `the pause blocked ${held} of ${stage.actors.length} peers`),
        find(
          between.length === 0,
          `${between.length} peers stopped during the ${seconds(resumedMs - pausedMs)} in which all knew of the pause`
        )
      ]
    }
  },
  canary: {
    title: 'two canaries upgrade first, and the rest follow once they have been healthy for two seconds',
    schedule: `{ when: canary({ count: ${CANARIES}, soak: '2s' }), constraints: [] }`,
    async play(stage) {
      await stage.upgraded()
      const stretches = stage.outages
      const servedMs = Math.max(...stretches.slice(0, CANARIES).map(({ toMs }) => toMs))
      const soakedMs = stretches[CANARIES]!.fromMs - servedMs
      return [all(stage), find(soakedMs >= 2_000, `the others began ${seconds(soakedMs)} after the canaries served`)]
    }
  },
  failing: {
    title: 'a broken version stops at its canaries, and all peers report the reason',
    schedule: `{ when: canary({ count: ${CANARIES}, soak: '2s' }), constraints: [] }`,
    broken: true,
    async play(stage) {
      const reason = /^waits for canaries: .* failed to install it: .*is broken/
      const wentBack = (actor: Seen): boolean =>
        actor.object?.failed.some(({ version }) => version === stage.version) ?? false
      const isStill = (actor: Seen): boolean => runs(stage.version - 1)(actor) && wentBack(actor)
      await stage.until(
        'the canaries have rolled back and the other peers report it',
        (actor) => isStill(actor) || saysOf(reason)(actor)
      )
      const stopped = new Set(stage.outages.map(({ actor }) => actor))
      const affected = stage.actors.filter((actor) => stopped.has(actor) || wentBack(actor)).length
      const serving = stage.actors.filter((actor) => actor.object?.serving).length
      const next = stage.actors.find(saysOf(reason))
      return [
        find(
          affected >= 1 && affected <= CANARIES,
          `${affected} of ${stage.actors.length} peers were affected; the schedule allows ${CANARIES}`
        ),
        find(serving === stage.actors.length, `${serving} of ${stage.actors.length} peers serve the previous version`),
        find(next !== undefined, `${next?.member.name} says: ${next?.object?.reason}`)
      ]
    }
  }
}

export interface Shown {
  name: string
  held: boolean
  schedule: string
  findings: Finding[]
}

/** The shows that a comma-separated list names. @throws Error with the names that there are */
export function showsNamed(list: string): string[] {
  const known = Object.keys(SHOWS)
  const names = list === 'all' ? known : list.split(',')
  const odd = names.find((name) => !known.includes(name))
  if (odd !== undefined)
    throw new Error(`--schedule ${odd}: expected "all" or a comma-separated list of ${known.join(', ')}`)
  // No upgrade can follow one that failed.
  const failing = names.findIndex((name) => SHOWS[name]!.broken === true)
  if (failing >= 0 && failing < names.length - 1)
    throw new Error(`--schedule ${list}: no schedule can run after "${names[failing]}"; put that name last`)
  return names
}

async function show(name: string, stage: CounterReleases, say: (line: string) => void): Promise<Shown> {
  const { title, schedule, reader, late, play, ...extra } = SHOWS[name]!
  const also = reader?.(stage.version + 1)
  say(`\n${name}: ${title}\n  schedule: ${schedule}`)
  if (also !== undefined) say(`  schedule of the class that it adds: ${also}`)
  const release = () => stage.release({ description: title, schedule, ...extra, ...(also && { reader: also }) })
  if (late !== true) await release()
  const findings = await play(stage, release)
  for (const { held, text } of findings) say(`  ${held ? '✓' : '✕'} ${text}`)
  return { name, held: findings.every(({ held }) => held), schedule, findings }
}

/** Shows one schedule after another on one fleet. */
export async function playShows(directory: string, peers: number, names: readonly string[]): Promise<Shown[]> {
  const begunMs = performance.now()
  const say = (text: string): void => {
    const at = ((performance.now() - begunMs) / 1000).toFixed(1).padStart(6)
    process.stdout.write(text.startsWith('\n') ? `${text}\n` : `${at}  ${text}\n`)
  }
  const stage = new CounterReleases(directory, say)
  const play = async (): Promise<Shown[]> => {
    await stage.open(peers)
    const shown: Shown[] = []
    for (const name of names) shown.push(await show(name, stage, say))
    return shown
  }
  try {
    return await stage.daemons.guard(play())
  } finally {
    await stage.end()
  }
}
