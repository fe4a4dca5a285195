import assert from 'node:assert/strict'
import { appendFileSync, globSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assignedShard } from '../../../sim/runs/shards.ts'
import { sim, TINY } from './studies.ts'

/** Returns the environment of one task of a Slurm array. */
const slurm = (task: number, array: number[]) => ({
  SLURM_ARRAY_TASK_ID: `${task}`,
  SLURM_ARRAY_TASK_MIN: `${array[0]}`,
  SLURM_ARRAY_TASK_MAX: `${array.at(-1)}`,
  SLURM_ARRAY_TASK_COUNT: `${array.length}`
})

const outcomesIn = (out: string) =>
  out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .filter((one) => 'seed' in one)

describe('sim/runs: shards of a study', () => {
  let folder: string
  const at = (name: string) => join(folder, name)
  const study = (seeds: number) => [at('study.yaml'), '--seeds', `${seeds}`]
  const resumable = (seeds: number) => [...study(seeds), '--resume', at('runs')]
  const part = async (name: string, args: string[]) => {
    const { code, out } = await sim([...args, '--json'])
    assert.equal(code, 0, out)
    writeFileSync(at(name), out)
    return at(name)
  }
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'upstart-shards-'))
    writeFileSync(at('study.yaml'), TINY)
  })
  afterEach(() => rmSync(folder, { recursive: true }))

  const writeInputs = (directory: string) => {
    mkdirSync(directory, { recursive: true })
    const scenario = `${TINY.replace('immediately', '{ custom: ./mine.ts }')}outages: { file: trace.csv }\n`
    writeFileSync(join(directory, 'study.yaml'), scenario)
    writeFileSync(join(directory, 'trace.csv'), 'host,down,up\n2,1s,2s\n')
    writeFileSync(join(directory, 'mine.ts'), "import { go } from './go.ts'\nexport default () => ({ go })\n")
    writeFileSync(join(directory, 'go.ts'), 'export let go = true\n')
  }

  for (const [file, addition, subject] of [
    ['study.yaml', 'network: { delay: 500ms }\n', 'the scenario'],
    ['trace.csv', '1,1s,2s\n', 'the contents of trace.csv'],
    ['go.ts', 'go = Boolean(1)\n', 'the contents of ./mine.ts']
  ] as const)
    it(`merge refuses shards between which ${file} was edited, even if they share no variant`, async () => {
      writeInputs(folder)
      const args = [...study(1), '--sweep', 'idle=1s,2s']
      const first = await part('1.jsonl', [...args, '--shard', '1/2'])
      appendFileSync(at(file), addition)
      const second = await part('2.jsonl', [...args, '--shard', '2/2'])
      const { code, out, error } = await sim(['merge', first, second])
      assert.deepEqual([code, out], [1, ''])
      assert.ok(error.includes(`${first} and ${second} belong to experiments that differ in ${subject};`), error)
    })

  it('merge refuses seeds with different options, but accepts further seeds and further swept values', async () => {
    const swept = (delay: string) => [...study(1), '--sweep', `network.delay=${delay}`]
    const first = await part('a', swept('1ms'))
    const more = [await part('b', [...swept('1ms'), '--seed', '2']), await part('c', swept('2ms'))]
    const merged = await sim(['merge', first, ...more])
    assert.deepEqual([merged.code, merged.error], [0, ''])
    const other = await part('d', [...swept('1ms'), '--seed', '3', '--idle', '1'])
    assert.match((await sim(['merge', first, other])).error, /differ in the options .* for network.delay=1ms;/)
  })

  it('directories, comments and descriptions are not part of the identity', async () => {
    for (const [index, directory] of [at('here'), at('some/where')].entries()) {
      writeInputs(directory)
      appendFileSync(join(directory, 'study.yaml'), `# ${index}\ndescription: copy ${index}\n`)
      const trace = ['--set', `outages.file=${join(directory, 'trace.csv')}`]
      const shard = ['--seeds', '2', '--shard', `${index + 1}/2`]
      await part(`${index}.jsonl`, [join(directory, 'study.yaml'), ...trace, ...shard])
    }
    const { code, error } = await sim(['merge', folder])
    assert.deepEqual([code, error], [0, ''])
  })

  it('merge fails if runs are missing, and prints the command for their shards', async () => {
    const whole = await part('a', [...study(4), '--shard=2/3', '--out', at('report')])
    const cut = await part('b', [...study(4), '--shard', '1/3'])
    const { out } = await sim(['merge', cut, '--json'])
    writeFileSync(cut, out.slice(0, out.indexOf('\n') + 100))
    const { code, error } = await sim(['merge', whole, cut])
    assert.equal(code, 1)
    assert.match(error, /^upstart: 2 runs of 4 are missing; /)
    const command = `upstart sim ${study(4).join(' ')} --shard $i/3 --json > shard-$i-of-3.jsonl`
    assert.ok(error.endsWith(`\n  for i in 1 3; do ${command}; done\n`), error)
  })

  it('the runs of a complete study do not hide that another one is incomplete', async () => {
    const files = [await part('a', study(2)), await part('b', [...study(2), '--seed', '3', '--shard', '1/2'])]
    assert.match((await sim(['merge', ...files])).error, /1 run of 2 is missing/)
  })

  it('--resume repeats only the runs that are missing or damaged, also with other shards', async () => {
    const first = await sim([...resumable(6), '--shard', '1/2', '--json'])
    const file = (number: number) => globSync(at(`runs/*/${number}.jsonl`))[0]!
    writeFileSync(file(3), 'damaged\n')
    const inodes = () => [1, 5].map((number) => statSync(file(number)).ino)
    const before = inodes()
    const again = await sim([...resumable(6), '--json'])
    assert.match(again.error, /already has 2 of 6 runs/)
    assert.deepEqual(inodes(), before)
    assert.deepEqual(
      outcomesIn(again.out).map(({ seed }) => seed),
      [1, 2, 3, 4, 5, 6]
    )
    assert.deepEqual(outcomesIn(again.out)[4], outcomesIn(first.out)[2])
    assert.deepEqual(await sim(['merge', at('runs')]), await sim(study(6)))
  })

  it('--resume neither uses nor overwrites the runs of an edited scenario', async () => {
    await sim(resumable(1))
    appendFileSync(at('study.yaml'), 'network: { delay: 500ms }\n')
    assert.equal((await sim(resumable(1))).error, '')
    assert.match((await sim(['merge', at('runs')])).error, /differ in the scenario/)
  })

  it('Slurm tasks that are submitted again run their own shares', async () => {
    const seeds = async (task: number, array: number[]) =>
      outcomesIn((await sim([...resumable(8), '--json'], slurm(task, array))).out).map(({ seed }) => seed)
    assert.deepEqual(await seeds(2, [0, 1, 2, 3]), [3, 7])
    assert.match((await sim(['merge', at('runs')])).error, /--array=0,1,3, or .*\n.* in 1 2 4; .* --shard \$i\/4; done/)
    assert.deepEqual(await seeds(3, [1, 3]), [4, 8])
    assert.deepEqual(await seeds(1, [0, 1]), [2, 6])
    assert.deepEqual(await seeds(0, [0]), [1, 5])
    assert.equal((await sim(['merge', at('runs')])).code, 0)
    assert.match((await sim(resumable(8), slurm(1, [1, 2, 3, 4]))).error, /began with the tasks 0 to 3; add --shard/)
  })

  it('a task asks if its share is unclear', async () => {
    assert.deepEqual(assignedShard(slurm(2, [1, 2, 3])), { index: 1, count: 3 })
    for (const environment of [slurm(3, [3, 7]), slurm(1, [1, 7]), slurm(3, [3]), { JOB_COMPLETION_INDEX: '3' }]) {
      const { code, out, error } = await sim(resumable(8), environment)
      assert.deepEqual([code, out], [2, ''])
      assert.match(error, /cannot tell its share .*--shard I\/N/)
    }
    assert.equal((await sim([...study(8), '--shard', '3/8'], slurm(3, [3]))).code, 0)
    assert.equal((await sim(resumable(1), { JOB_COMPLETION_INDEX: '3' })).code, 0)
  })

  it('a pod without JOB_COMPLETIONS runs all of its seeds, as with release 0.8.0', async () => {
    const { out } = await sim([...study(2), '--seed', '30', '--json'], { JOB_COMPLETION_INDEX: '3' })
    assert.deepEqual(
      outcomesIn(out).map(({ seed }) => seed),
      [30, 31]
    )
  })
})
