import assert from 'node:assert/strict'
import { mayLead } from '../../../sim/checks/checkers.ts'
import { calmHost, calmNetwork } from '../../../sim/environment.ts'
import { type Result, run } from '../../../sim/fleet/simulator.ts'
import { immediateSchedule, rollingSchedule, scenario } from '../../../sim/scenario.ts'
import type { Effect, HostCommand } from '../../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import { canary } from '../../../src/schedule/dsl.ts'
import { runDefective } from '../standin.ts'

/** Asserts that the expected rule finds the defect, and that the violation has a peer and a history. */
function found(result: Result, rule: string, text: RegExp): void {
  const violation = result.violations.find((one) => one.rule === rule && text.test(one.text))
  const all = result.violations.map((one) => `${one.rule} ${one.text}`).join('\n')
  assert.ok(violation !== undefined, `no ${rule} with ${text}, but:\n${all}`)
  assert.match(violation.peer, /^P\d{7}$/)
  assert.ok(violation.history.length > 0)
}

const runs = (effects: Effect[], change: (command: HostCommand) => HostCommand[]): Effect[] =>
  effects.flatMap((effect) =>
    effect.type === 'run' ? change(effect.command).map((command): Effect => ({ type: 'run', command })) : [effect]
  )

describe('sim/checks/checkers: each checker finds a defect that is planted in the real peer', () => {
  it('the peer without a defect violates nothing', () => {
    assert.deepEqual(runDefective({}).violations, [])
  })

  it('M12: runs a version before its bundle was verified', () => {
    const result = runDefective({
      hears: (event) => event,
      alter: (effects) =>
        effects.map((effect) =>
          effect.type === 'unpack'
            ? {
                type: 'run',
                command: {
                  command: 'warm',
                  object: 'Thingv1',
                  attempt: 1,
                  version: effect.version,
                  past: [],
                  future: []
                }
              }
            : effect
        )
    })
    found(result, 'M12', /version 1.*bundle/)
  })

  it('M12: runs a version that nobody signed', () => {
    const result = runDefective({
      alter: (effects) =>
        runs(effects, (command) => [command.command === 'warm' ? { ...command, version: 99 } : command])
    })
    found(result, 'M12', /version 99.*signed/)
  })

  it('M12: forwards data that it has not verified', () => {
    const forged = new Uint8Array(9)
    const result = runDefective({
      alter: (effects) =>
        effects.map((effect) =>
          effect.type === 'send' && effect.message.kind === 'delta'
            ? { ...effect, message: { ...effect.message, records: [forged] } }
            : effect
        )
    })
    found(result, 'M12', /unsigned record/)
  })

  it('M13: transforms state that is still open', () => {
    const result = runDefective({
      alter: (effects, event) => {
        if (event.type === 'done' && event.command === 'drain') return effects
        return runs(effects, (command) =>
          command.command === 'drain'
            ? [
                {
                  command: 'transform',
                  object: command.object,
                  attempt: 2,
                  version: 2,
                  from: { attempt: 1, version: 1, future: [] }
                }
              ]
            : [command]
        )
      }
    })
    found(result, 'M13', /^transform Thingv1 .*attempt 1 .*serving/)
  })

  it('M13: serves before the commit is durable', () => {
    const result = runDefective({
      alter: (effects) => {
        const serves = effects.filter((effect) => effect.type === 'run' && effect.command.command === 'serve')
        return serves.length > 0 ? serves : effects
      }
    })
    found(result, 'M13', /^serve Thingv1 .*committed/)
  })

  it('M13: skips a step of the life cycle', () => {
    const result = runDefective({
      alter: (effects) =>
        effects.map((effect) => {
          if (effect.type !== 'persist') return effect
          const put = effect.put.filter(
            ([key, value]) => !key.startsWith('object/') || (value as ObjectState).phase.name !== 'transforming'
          )
          return { ...effect, put }
        })
    })
    found(result, 'M13', /draining to proving|phase draining/)
  })

  it('M13: uses an attempt twice', () => {
    const result = runDefective({
      alter: (effects) => runs(effects, (command) => ('attempt' in command ? [{ ...command, attempt: 1 }] : [command]))
    })
    found(result, 'M13', /used before/)
  })

  it('M14: deletes the directory that holds the acknowledged writes', () => {
    const result = runDefective({
      alter: (effects) =>
        runs(effects, (command) =>
          command.command === 'drain' ? [command, { command: 'clean', object: command.object, keep: 0 }] : [command]
        )
    })
    found(result, 'M13', /deletes the only complete copy of the state|incomplete/)
  })

  it('M14: starts with empty state although writes exist', () => {
    const result = runDefective(
      {
        alter: (effects) =>
          runs(effects, (command) => (command.command === 'transform' ? [{ ...command, from: null }] : [command]))
      },
      { writesPerSecond: 100 }
    )
    found(result, 'M14', /^Thingv1 .* 0 of \d+/)
  })

  it('M15: upgrades without asking its group', () => {
    const { actions } = scenario({ seed: 1, peers: 3 })
    const hasty = actions.map((action) =>
      action.what === 'upgrade' ? { ...action, schedule: immediateSchedule } : action
    )
    found(runDefective({}, { actions: hasty }), 'M15', /^2 members/)
  })

  it('M15: a crashed member that had begun counts as down until it serves', () => {
    const { actions } = scenario({ seed: 1, peers: 3 })
    const hasty = actions.map((action) =>
      action.what === 'upgrade' ? { ...action, schedule: immediateSchedule } : action
    )
    const crashes = [1, 2].map((node) => ({ atMs: 22_000, what: 'crash' as const, node, downMs: 10_000 }))
    // The migration is long enough for all three members to be migrating when two of them crash.
    const durationsMs = { ...calmHost.durationsMs, transform: [5000, 5000] as const }
    const result = runDefective({}, { actions: hasty, faults: crashes, host: { ...calmHost, durationsMs } })
    assert.equal(result.groupDownMax, 3)
  })

  it('M15: a member that was restored from a backup and is omitted from the roster does not count as down', () => {
    const { actions } = scenario({ seed: 1, peers: 3 })
    // The members migrate in turn for 20 s each, so one of them is migrating at this time.
    const atMs = 30_000
    const durationsMs = { ...calmHost.durationsMs, transform: [20_000, 20_000] as const }
    for (const node of [0, 1, 2]) {
      const others = [0, 1, 2].filter((one) => one !== node)
      const result = run(
        scenario({
          seed: 1,
          peers: 3,
          host: { ...calmHost, durationsMs },
          actions: [...actions, { atMs: atMs + 10_000, what: 'roster', group: 0, number: 2, members: others }],
          faults: [
            { atMs: 12_000, what: 'copy', node },
            { atMs, what: 'restore', node, downMs: 500 },
            { atMs: atMs + 1000, what: 'depart', node }
          ]
        })
      )
      assert.deepEqual([result.violations, result.stuck], [[], []], `machine ${node}`)
    }
  })

  it('M16: keeps more records than its view may hold', () => {
    found(runDefective({ viewSize: 257 }), 'M16', /\b257\b.*\b256\b/)
  })

  it('M17: keeps sending messages when the fleet is idle', () => {
    const summary = {
      kind: 'summary',
      head: { version: 0, hash: '0'.repeat(64) },
      statements: '',
      records: '',
      census: ''
    } as const
    const result = runDefective(
      {
        alter: (effects, event) =>
          event.type === 'message' && event.message.kind === 'summary'
            ? [...effects, { type: 'send', to: event.from, message: summary }]
            : effects
      },
      { idleMs: 180_000, durationMs: 400_000, network: { ...calmNetwork, delayMs: 2000 } }
    )
    found(result, 'M17', /\d+ messages/)
  })

  it('M18: stuck peers are listed with their reasons', () => {
    const result = runDefective({ hears: (event) => (event.type === 'unpacked' ? undefined : event) })
    assert.equal(result.converged, false)
    found(result, 'M18', /Thingv1 is fetching .*\d of 4 pieces/)
    assert.equal(result.stuck.length, 3)
  })

  it('M19: throws', () => {
    const result = runDefective({
      alter: (effects, event) => {
        if (event.type === 'done') throw new Error('a defect of ours')
        return effects
      }
    })
    found(result, 'M19', /a defect of ours/)
  })

  it('M23: sends a malformed message', () => {
    const result = runDefective({
      alter: (effects) =>
        effects.map((effect) =>
          effect.type === 'send' && effect.message.kind === 'digest'
            ? { ...effect, message: { ...effect.message, room: 0.5 } }
            : effect
        )
    })
    found(result, 'M23', /digest.*room/)
  })

  it('M22: leaves in the middle of an upgrade', () => {
    const result = runDefective({
      alter: (effects, event) =>
        event.type === 'done' && event.command === 'drain' ? [...effects, { type: 'left' }] : effects
    })
    found(result, 'M22', /\bdown\b/)
    found(result, 'M22', /\bpermit\b/)
  })

  it('M13: claims a failure that the host did not report', () => {
    const result = runDefective({
      hears: (event) =>
        event.type === 'done' && event.command === 'prove' && event.version === 2
          ? { ...event, ok: false, reason: 'imagined' }
          : event
    })
    found(result, 'M13', /version 2 .*imagined/)
  })

  it('no check iterates over all statements, because there is a roster for each group', () => {
    const fleet = scenario({ seed: 1, peers: 9, host: calmHost, strict: false })
    const [install, ...others] = fleet.actions
    const when = canary({ count: 2, soak: '1m' })
    const actions = others.map((one) =>
      one.what === 'upgrade' ? { ...one, schedule: { ...rollingSchedule, when } } : one
    )
    let readings = 0
    const result = run(
      { ...fleet, actions: [install!, ...actions] },
      {
        prepare: ({ world }) =>
          Object.defineProperty(world, 'statements', {
            get() {
              readings += 1
              return world.made.all
            }
          })
      }
    )
    assert.deepEqual([result.violations, result.converged, readings], [[], true, 0])
  })

  it('L: a step may skip only the phases that need no host command', () => {
    assert.ok(mayLead('idle', 'warming'))
    assert.ok(mayLead('waiting', 'waiting'))
    assert.ok(mayLead('returning', 'fetching'))
    assert.ok(!mayLead('idle', 'draining'))
    assert.ok(!mayLead('warming', 'proving'))
    assert.ok(!mayLead('transforming', 'idle'))
  })
})
