/**
 * SPEC Q51: the check finds races and mistakes that an expiry hides, and passes any two correct ways to write the same class. The
 * versions are drawn from a seed.
 */
import assert from 'node:assert/strict'
import { Generator } from '../../../../src/prng.ts'
import { type Effort, Project, type Version } from './authored-upgrades.ts'
import { drawUpgrade, MISTAKES } from './edge-cache.ts'

const CORRECT_UPGRADES = 4

/** @param effort the effort of the checks, except for the mistakes that need the normal one */
export function describeCacheVerdicts(seed: number, effort: Effort): void {
  describe(`Q51: long histories, with seed ${seed}`, function () {
    this.timeout(600_000)
    let project: Project
    beforeEach(async () => {
      project = await Project.create()
    })
    afterEach(() => project.remove())

    async function check([first, second]: [Version, Version], chosen: Effort) {
      await project.release(first)
      return await project.check(second, '--effort', chosen, '--seed', String(seed))
    }

    for (const [at, [title, mistake]] of Object.entries(MISTAKES).entries()) {
      const draws = new Generator(seed, at)
      const isDeclared = mistake.breaksInvariant && (seed + at) % 2 === 1
      it(`stops a version that ${title}${isDeclared ? ', in a declared method' : ''}`, async () => {
        const { ok, findings } = await check(drawUpgrade(draws, mistake, isDeclared), mistake.effort ?? effort)
        const failure = findings.find(({ isOfGroup, severity }) => isOfGroup && severity !== 'warning')
        assert.equal(ok, false)
        assert.match(failure!.text, isDeclared ? /isFresh\(\).* returns false/ : /(isFresh|read|served)\(/)
        assert.ok(!failure!.declare.includes('isFresh'))
      })
    }

    for (let at = 0; at < CORRECT_UPGRADES; at++)
      it(`passes correct upgrade ${at + 1}`, async () => {
        const { ok, findings } = await check(
          drawUpgrade(new Generator(seed, 100 + at), undefined, at % 2 === 1),
          effort
        )
        assert.deepEqual([ok, findings], [true, []])
      })
  })
}
