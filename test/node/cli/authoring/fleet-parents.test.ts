import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { listNeededParents, provideParents } from '../../../../node/cli/authoring/fleet-parents.ts'
import { openUpgradeFile, readEntry } from '../../../../node/peer/bundles/upgrade-file.ts'
import { Refusal } from '../../../../src/errors.ts'
import { type Envelope, parseEntry, signEntry } from '../../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FAR, testManifest } from '../../../src/upgrade/fleet.ts'

const FLEET = '0'.repeat(64)
const PROGRAM = 'Shop.object.js'

/** Returns the entries of one class with these modules. A module that restores a version replaces its parent. */
function chainOf(...modules: string[]): Envelope<Manifest>[] {
  const chain: Envelope<Manifest>[] = []
  for (const [at, object] of modules.entries()) {
    const parent = chain.at(-1)?.hash ?? FLEET
    const isRollback = object.includes('.as-')
    const ways = isRollback ? { ways: [{ entry: chain.at(-2)!.hash, transform: null }] } : {}
    const upgrade = { ...testManifest(FLEET).classes[0]!, from: at === 0 ? null : 'Shop', to: 'Shop', object, ...ways }
    const change = { version: at + 1, parent, classes: [upgrade], ...(isRollback && { replaces: [parent] }) }
    chain.push(parseEntry(signEntry(testManifest(FLEET, change), FAR, [])))
  }
  return chain
}

function listNeeded(chain: Envelope<Manifest>[], firstRevised = chain.length + 1, changed = ['Shop']): number[] {
  const needed = listNeededParents({ chain, firstRevised, changed })
  return chain.filter(({ hash }) => needed.has(hash)).map(({ content }) => content.version)
}

describe('the parents that "deploy" and "init" download', () => {
  const programs = chainOf(...Array(6).fill(PROGRAM))

  it('a program needs only its previous version, and those that it replaces', () => {
    assert.deepEqual([listNeeded(programs), listNeeded(programs, 5)], [[6], [4, 5, 6]])
  })

  it('the program of another service is not needed', () => {
    assert.deepEqual(listNeeded(programs, 7, ['Other']), [])
  })

  it('a removed service is needed only to replace an earlier version of another service', () => {
    const chain: Envelope<Manifest>[] = []
    for (const [at, to] of ['Shop', 'Gone', 'Shop', 'Gone'].entries()) {
      const upgrade = { ...testManifest(FLEET).classes[0]!, from: at < 2 ? null : to, to, object: `${to}.object.js` }
      const change = { version: at + 1, parent: chain.at(-1)?.hash ?? FLEET, classes: [upgrade] }
      chain.push(parseEntry(signEntry(testManifest(FLEET, change), FAR, [])))
    }
    const listFor = (firstRevised: number): number[] => {
      const needed = listNeededParents({ chain, firstRevised, removed: ['Gone'] })
      return chain.filter(({ hash }) => needed.has(hash)).map(({ content }) => content.version)
    }
    assert.deepEqual([listFor(5), listFor(4), listFor(3)], [[3], [3], [1, 2, 3, 4]])
  })

  it('a rollback needs the version that it restores', () => {
    assert.deepEqual(listNeeded(chainOf(PROGRAM, PROGRAM, PROGRAM, 'Shop.as-2.object.js')), [2, 4])
  })

  it('a class needs all versions, because the check runs them', () => {
    assert.deepEqual(listNeeded(chainOf('shop.js', 'shop.js', 'shop.js')), [1, 2, 3])
  })

  it('the signed entry stands in for a version that is not needed or is lost', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-parents-'))
    try {
      const notes: string[] = []
      const paths = await provideParents({
        ...{ chain: programs, service: directory, entryDirectory: directory, firstRevised: 6 },
        provide: async (_, usual) => (usual.endsWith('v5.upgrade') ? new Refusal('Usage', 'it is lost') : usual),
        note: (text) => notes.push(text)
      })
      assert.deepEqual(paths.map((path) => basename(path)).slice(3), ['v4.entry', 'v5.entry', 'v6.upgrade'])
      assert.deepEqual(notes, ['version 5 is skipped, because it is lost'])
      assert.equal((await readEntry(paths[0]!)).hash, programs[0]!.hash)
      await assert.rejects(openUpgradeFile(paths[0]!), /the code of version 1 is needed.*upstart fetch 1/)
    } finally {
      removeDirectory(directory)
    }
  })
})
