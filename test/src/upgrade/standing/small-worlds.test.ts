/** Tries every order of events on up to three hosts and three releases with their rollbacks (SPEC L46 to L52). */
import assert from 'node:assert/strict'
import { listEvents, newHost } from './events.ts'
import { type Demand, judgeProgress, judgeRemedy, judgeSafety, judgeStandings, LAWS } from './laws.ts'
import { copyOf, observe, type Plan, planFor, type World } from './world.ts'
import { keyOf } from './world-key.ts'

const SOUND = 'deploy (defect null, gate canary)'
const UNGUARDED = 'deploy (defect null, gate none)'
const takes = (host: number) => [`host ${host} migrates`, 'the run ends', `host ${host} installs`]
const ESTABLISHED = [SOUND, ...takes(0), 'host 0 serves', ...takes(1)]

/** The search begins after each of these histories, so that it also reaches the third version. */
const OPENINGS = {
  'an empty fleet': [],
  'a first release': ESTABLISHED,
  'a canary': [...ESTABLISHED, 'add a host', SOUND, ...takes(0)],
  'a release that has just reached both hosts': [...ESTABLISHED, UNGUARDED, ...takes(0), ...takes(1)],
  'a release that has reached one host': [...ESTABLISHED, UNGUARDED, ...takes(0), 'deploy (defect null, gate window)'],
  'a rollback': [...ESTABLISHED, SOUND, ...takes(0), 'undo', ...takes(0)],
  'two releases that a host has missed': [
    ...ESTABLISHED,
    'host 1 stops',
    UNGUARDED,
    ...takes(0),
    SOUND,
    ...takes(0),
    'host 0 serves'
  ],
  'a host that has missed a window': [
    ...ESTABLISHED,
    'host 1 stops',
    'deploy (defect null, gate window)',
    'open or close the window of 2',
    ...takes(0),
    'deploy (defect null, gate approval)',
    'approve 3',
    'open or close the window of 2'
  ]
}

const listPlans = (world: World, service = observe(world)) => world.hosts.map((host) => planFor(world, service, host))

/** Returns the number of distinct worlds. A failure names the shortest history that breaks a law. */
function explore(sharesDatabase: boolean, opening: string[], depth: number, met: Set<string>): number {
  const start: World = {
    sharesDatabase,
    others: 0,
    versions: [],
    hosts: [newHost(), newHost()]
  }
  for (const name of opening) new Map(listEvents(start, listPlans(start))).get(name)?.(start)
  const seen = new Set([keyOf(start)])
  const queue: { world: World; history: string[]; plans: Plan[] }[] = []
  // Most worlds are at the greatest depth. They are judged as soon as they are found, so that the queue does not have to keep them.
  const visit = (world: World, history: string[]): void => {
    const demand: Demand = (law, holds) => {
      met.add(law)
      if (!holds) assert.fail(`Broken: ${LAWS[law]}.\n${history.join('\n')}\n${JSON.stringify(world)}`)
    }
    const service = observe(world)
    const plans = listPlans(world, service)
    judgeStandings(world, service, demand)
    for (const [at, host] of world.hosts.entries())
      if (host.state === 'on') for (const judge of [judgeSafety, judgeProgress]) judge(world, host, plans[at]!, demand)
    if (history.length === depth) return
    judgeRemedy(world, demand)
    queue.push({ world, history, plans })
  }
  visit(start, [])
  for (const { world, history, plans } of queue)
    for (const [name, apply] of listEvents(world, plans)) {
      const next = copyOf(world)
      apply(next)
      if (seen.size < seen.add(keyOf(next)).size) visit(next, [...history, name])
    }
  return seen.size
}

for (const [depth, suite] of [
  [3, ''],
  [5, ' @long']
] as const)
  describe(`the standing and the choice of a version, in every order of ${depth} events${suite}`, () => {
    const met = new Set<string>()

    for (const [name, opening] of Object.entries(OPENINGS))
      for (const sharesDatabase of [false, true])
        it(`L52: the laws hold after ${name}, ${sharesDatabase ? 'with' : 'without'} a shared database`, function () {
          this.timeout(300_000)
          this.test!.title += ` (${explore(sharesDatabase, opening, depth, met)} worlds)`
        })

    it('the premise of every law has occurred', () => assert.deepEqual([...met].sort(), Object.keys(LAWS).sort()))
  })
