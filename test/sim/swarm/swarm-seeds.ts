/** Turns seeds of the swarm into tests. */
import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { drawServerScenario } from '../../../sim/random/servers.ts'

/** Every fourth scenario has servers. */
export function testSeeds(seeds: readonly number[]): void {
  for (const seed of seeds) {
    const hasServers = seed % 4 === 0
    const again = `scripts/swarm --seed ${seed} --seeds 1${hasServers ? ' --servers' : ''}`
    it(`M11, M18: seed ${seed} is safe at every event and converges; to reproduce: ${again}`, () => {
      const { violations, stuck } = run((hasServers ? drawServerScenario : drawScenario)(seed).scenario)
      const said = violations.map(({ rule, peer, text, history }) => `${rule} ${peer}: ${text}\n${history.join('\n')}`)
      const waits = stuck.map(({ peer, why }) => `stuck: ${peer}: ${why}`)
      assert.equal([...said, ...waits].join('\n'), '', `${again} makes it small`)
    })
  }
}
