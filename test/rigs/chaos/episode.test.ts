import assert from 'node:assert/strict'
import { drawEpisode, type Episode, MEMBERS, WEIGHTS } from './episode.ts'
import { shrinkSteps } from './shrink.ts'

describe('the episodes of scripts/chaos', () => {
  it('a seed always draws the same episode, which survives being saved', () => {
    assert.deepEqual(JSON.parse(JSON.stringify(drawEpisode(5))), drawEpisode(5))
  })

  it('a hundred seeds draw every kind of step', () => {
    const steps = Array.from({ length: 100 }, (_, seed) => drawEpisode(seed).steps).flat()
    assert.deepEqual(
      new Set(steps.map(({ what }) => what)),
      new Set([...Object.keys(WEIGHTS), 'release', 'delete-files', 'damage-files', 'copy-data', 'old-copy'])
    )
  })

  it('twenty seeds draw fleets with no embedded peer, with one and with two', () => {
    const count = (seed: number) => drawEpisode(seed).embedded!.filter((index) => index < MEMBERS).length
    const counts = Array.from({ length: 20 }, (_, seed) => count(seed))
    for (const wanted of [0, 1, 2]) assert.ok(counts.includes(wanted), `${wanted}`)
  })

  it('shrinking keeps only the steps that a failure needs, within its number of runs', async () => {
    const episode = drawEpisode(5)
    const needed = [episode.steps[1]!, episode.steps[4]!]
    let runs = 0
    const replay = async ({ steps }: Episode) => {
      runs += 1
      return needed.every((one) => steps.includes(one)) ? steps.length : undefined
    }
    await shrinkSteps(episode, replay, 2)
    assert.equal(runs, 2)
    assert.deepEqual((await shrinkSteps(episode, replay, 50)).steps, needed)
  })
})
