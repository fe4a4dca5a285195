import assert from 'node:assert/strict'
import { play } from '../../../../scripts/src/swarm/play.ts'
import { drawEpisode } from '../../../../sim/swarm/episode.ts'

const SEEDS = [4, 5, 7, 9, 11, 12, 13, 15, 16, 19, 23, 28, 24, 81]
// 3, 10: a `ready` hook was wrong on one member, and no remedy corrected the version.
// 21: `finish` responded "not yet" for ever, which was no problem. 22, 74: the remedy for a failing `finish` replaced the wrong version.
SEEDS.push(3, 10, 21, 22, 74)
// 2: "afterAbort" failed in the middle of a roll-out. 20: "beforeStop" never agreed. 65: a version flapped, and kept the permit.
// 51: a member without a record held up its group. 76: a member counted as up by its record from before a crash.
// 240: a unit kept exiting with 0, and postponed its rollback. 275: "finish" was advised while it would be refused.
SEEDS.push(2, 20, 51, 65, 76, 240, 275)
// 90, 2051: a member was down, nobody waited for it, and the queried peer had no record of it.
SEEDS.push(90, 2051)
// 280, 1044: a unit that had exited with 0 counted as stopped by an administrator, and never took its replacement.
SEEDS.push(280, 1044)
// 3113: the operator counted a member as removed although the command had reached no peer.
// 3336, 4007: a member that crashed late never took its replacement, and each crash cost the permit's holder its quorum.
// 4408: a command on an empty host noticed its turn a second late, after the first installation.
SEEDS.push(3113, 3336, 4007, 4408)
// 4079: the canaries had no data, so nobody rehearsed a migration that loses data.
// 5220, 5504: the remedy for a member that flapped at an older version did not replace that version.
// 5453: a server came back during a backup that had begun without the permit, and counted as up.
SEEDS.push(4079, 5220, 5504, 5453)
// 20133, 21059: members that crashed late never took a replacement for a version that they had not run.
// 20240: `leave` readmitted an excluded member. 21863: the group waited for a member that a roster had dropped.
// 21312: a server was unready half of the time, but never for long enough to count as a fault.
SEEDS.push(20133, 21059, 20240, 21863, 21312)

// 30906: a member that was leaving during its outage started and abandoned the check of a replacement without end.
// 21514, 811600: servers hung, and the remedies offered only versions that kept their processes.
const ASSESSED_SEEDS = [2, 3, 10, 30906, 21514, 811600]
// 810347, 811050: a service was first installed during the maintenance of its host, and counted as up.
// 811543: the rehearsal of a later version, by a peer that had skipped this one, stood in for a member's own.
// 820475: an `afterAbort` hook that never succeeded hid the failure of `beforeStop`.
// 830805: the simulated daemon did not report a peer that is missing from the roster, as the real one does.
// 840162: a command between two crashes noticed its turn a second late, after the restart.
// 860481: a class crashed on every member, and the remedy was an ordinary version, for which no member could get a permit.
// 880914: the judge took a first installation for the end of a reboot that had stopped no server.
ASSESSED_SEEDS.push(810347, 811050, 811543, 820475, 830805, 840162, 860481, 880914)

describe('scripts/swarm: fixed episodes', function () {
  this.timeout(120_000)
  // These faults were found with hosts that restart for every version. A trial would stop most of their wrong hooks too early.
  for (const seed of SEEDS)
    it(`the episode of seed ${seed}, with hosts that always restart`, () =>
      assert.deepEqual(play({ ...drawEpisode(seed), assessing: [] }).breaches, []))
  it('X5: units that systemd restarts at once take their replacement, although each crash cancels the drain', () => {
    const { breaches, lines } = play({
      ...{ seed: 3, members: 3, service: 'unit', first: { defect: { kind: 'crashes-late', afterMs: 8000 } } },
      quirks: {
        readiness: 'self',
        needsBootstrap: false,
        catchUpMs: 1000,
        drainMs: 20_000,
        restartMs: 0,
        hooks: ['ready', 'beforeStop']
      },
      steps: [
        { atMs: 90_000, what: 'deploy', code: {}, replaces: true, isInterrupted: false },
        { atMs: 400_000, what: 'resume' }
      ]
    })
    assert.deepEqual([breaches, lines.filter((line) => line.includes('--force'))], [[], []])
  })
  for (const seed of ASSESSED_SEEDS)
    it(`scripts/swarm --operator --seed ${seed} --seeds 1`, () =>
      assert.deepEqual(play(drawEpisode(seed)).breaches, []))
})
