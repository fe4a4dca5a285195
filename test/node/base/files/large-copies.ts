/** SPEC H8, D34, D35: random trees, large trees, and copies that are killed. The long suite and the search use different sizes. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  existsSync,
  ftruncateSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  statSync,
  writeFileSync,
  writeSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { CopiedFiles } from '../../../../node/base/files/copied-files.ts'
import { mirror } from '../../../../node/base/files/mirror.ts'
import { Generator } from '../../../../src/prng.ts'
import { until } from '../../../harness/fleet.ts'
import { describeTree, RandomTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const GIB = 2 ** 30

export interface Sizes {
  seeds: readonly number[]
  files: number
  /** Whether to stop a copy of two gigabytes with a signal. A smaller copy could finish before the signal arrives. */
  usesGigabytes: boolean
}

export function testLargeCopies({ seeds, files, usesGigabytes }: Sizes): void {
  let place: string
  let from: string
  let to: string
  beforeEach(() => {
    place = mkdtempSync(join(tmpdir(), 'upstart-copies-'))
    ;[from, to] = [join(place, 'from'), join(place, 'to')]
    mkdirSync(from)
  })
  afterEach(() => removeDirectory(place))

  const copy = (copied?: CopiedFiles) => mirror([{ from, to }], { copied, moves: [{ from, to }], owner: 'original' })

  /** Starts a copying process, and sends it the signal once `wait` resolves. */
  async function killed(signal: NodeJS.Signals, wait: () => Promise<unknown>): Promise<void> {
    const module = join(import.meta.dirname, '../../../../node/base/files/mirror.ts')
    const init = JSON.stringify({ moves: [{ from, to }], owner: 'original' })
    const code = `import { mirror } from ${JSON.stringify(module)}
      process.on('SIGTERM', () => process.exit(143))
      console.log('begins')
      await mirror([${JSON.stringify({ from, to })}], ${init})`
    const program = spawn(process.execPath, ['--input-type=module', '-e', code], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    const ended = once(program, 'exit')
    await once(program.stdout, 'data')
    await wait().finally(() => program.kill(signal))
    await ended
  }

  it('random, changing trees are copied completely', async () => {
    for (const seed of seeds) {
      const tree = new RandomTree(from, new Generator(seed))
      tree.grow(50)
      const copied = new CopiedFiles()
      for (let pass = 0; pass < 4; pass++) {
        await copy(copied)
        assert.deepEqual(describeTree(to), describeTree(from), `seed ${seed}, pass ${pass}`)
        tree.change(10)
      }
      for (const path of [from, to]) removeDirectory(path)
      mkdirSync(from)
    }
  })

  it('a copy that was killed at any moment is completed by the next one', async () => {
    const tree = new RandomTree(from, new Generator(5))
    tree.grow(400)
    for (let moment = 0; moment < 20; moment++) {
      await killed('SIGKILL', () => delay(moment * 8))
      tree.change(10)
    }
    await copy()
    assert.deepEqual(describeTree(to), describeTree(from))
  })

  it(`H8: ${files} files`, async () => {
    for (let index = 0; index < files; index++) {
      const folder = join(from, `${index % 1000}`)
      if (index < 1000) mkdirSync(folder)
      writeFileSync(join(folder, `${index}`), `${index}`)
    }
    const copied = new CopiedFiles()
    assert.equal((await copy(copied)).changedFiles, files)
    assert.equal((await copy(copied)).changedFiles, 0)
    assert.deepEqual(describeTree(to), describeTree(from))
  })

  it('H8: a sparse file of 16 GiB takes only the space of its data', async () => {
    const file = openSync(join(from, 'mapped'), 'w')
    for (const at of [0, 5 * GIB + 4096, 16 * GIB - 10]) writeSync(file, 'data', at)
    ftruncateSync(file, 16 * GIB)
    closeSync(file)
    await copy()
    const { size, blocks } = statSync(join(to, 'mapped'))
    assert.equal(size, 16 * GIB)
    assert.ok(blocks * 512 < 1_000_000)
  })

  if (!usesGigabytes) return
  it('H8: a signal stops the copy of a large file', async () => {
    const file = openSync(join(from, 'mapped'), 'w')
    const bytes = Buffer.alloc(64 * 1024 * 1024, 1)
    for (let at = 0; at < 2 * GIB; at += bytes.length) writeSync(file, bytes, 0, bytes.length, at)
    closeSync(file)
    await killed('SIGTERM', () => until('it copies', () => existsSync(join(to, 'mapped'))))
    assert.ok(statSync(join(to, 'mapped')).blocks * 512 < 2 * GIB, 'it had not ended')
  })
}
