/** Which versions the next release of a service corrects, in the states that the tests on real peers do not reach. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  describeCorrection,
  findCorrection,
  findIrreversibleReleases
} from '../../../../node/authoring/application/release-correction.ts'
import { ReleaseHistory } from '../../../../node/authoring/application/release-history.ts'
import { replacementFor } from '../../../../node/cli/authoring/init-history.ts'
import { warnOfFailedContents } from '../../../../node/cli/deploy/release/deploy-warnings.ts'
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import { RECORD_FILE } from '../../../../node/peer/bundles/release-record.ts'
import { MAX_REPLACED, MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

interface Shipped {
  name?: string
  transform?: string
  replaces?: number[]
  /** For a rollback, the version that it restores. */
  restores?: number
  corrects?: number
  irreversible?: number
  earlierIrreversible?: number[]
  commit?: string
  aborted?: boolean
  /** The name of its past adapter's module, without the service and the extension. */
  past?: string
}

/** The version that a peer runs, and the version that has failed there. */
type Held = [version: number, failed?: number]

const findNewestFinding = async (history: ReleaseHistory) => (await findIrreversibleReleases(history)).irreversible

const hashOf = (version: number): string => `h${version}`

function toUpgrade(shipped: Shipped, version: number) {
  const { name = 'Desk', transform, replaces, restores, corrects, irreversible, commit = null } = shipped
  const own = restores === undefined ? encodeModule(name, { role: 'install' }) : encodeModule(name, { role: 'restore' })
  const upgrade = {
    ...{ from: version === 1 ? null : name, to: name, schedule: { constraints: [] } },
    past: shipped.past === undefined ? 'subtype' : { module: `${name}.${shipped.past}.js` },
    object: `${name}${restores === undefined ? '' : `.as-${restores}`}.object.js`,
    transform: version === 1 ? null : (transform ?? own.slice(2)),
    interface: { methods: { http: {} } }
  }
  const record = {
    contents: '0'.repeat(64),
    commit,
    hasUncommitted: false,
    adapter: null,
    corrects,
    irreversible,
    earlierIrreversible: shipped.earlierIrreversible
  }
  const content = { version, replaces: replaces?.map(hashOf), classes: [upgrade], bundle: { pieces: ['0'.repeat(64)] } }
  return {
    envelope: { hash: hashOf(version), content },
    piece: () => createArchive(new Map([[RECORD_FILE, Buffer.from(JSON.stringify(record))]]))
  }
}

/** @param later the versions that follow a first release */
function historyOf(later: Shipped[], held: Held[]): ReleaseHistory {
  const { status } = new FakeFleet()
  const all = [{}, ...later] as Shipped[]
  const [logged] = status.log
  const [peer] = status.peers
  status.log = all.map(({ name = 'Desk', replaces = [], aborted = false }: Shipped, at) => ({
    ...logged!,
    ...{ version: at + 1, hash: hashOf(at + 1), replaces: replaces.map(hashOf), rollback: true },
    aborted: aborted || later.some((one) => one.replaces?.includes(at + 1)),
    classes: [{ name, object: name, calls: {} }],
    description: `${all[at]!.commit?.slice(0, 7) ?? 'files'} Change the page`,
    application: all[at]!.transform === undefined ? 'release' : undefined
  }))
  status.peers = held.map(([version, failure], at) => {
    const failed = failure === undefined ? [] : [{ version: failure, reason: 'it exits' }]
    return {
      ...peer!,
      name: `web-${at + 1}`,
      objects: { Desk: { ...peer!.objects['IntSet']!, phase: 'idle', version, failed } }
    }
  })
  status.health = []
  const chain = all.map((one, at) => toUpgrade(one, at + 1)) as never
  return new ReleaseHistory(
    { status, chain, rivals: [], firstFaulty: replacementFor(status, ['Desk'], true)?.version },
    'Desk'
  )
}

describe('a release with the contents of an earlier one', () => {
  const warn = (later: Shipped[], held: Held[], contents = '0'.repeat(64)): Promise<string[]> =>
    warnOfFailedContents({ history: historyOf(later, held), record: { contents } } as never)
  const SAME = 'this release has the same contents as version 2, which'

  it('U34: gets a warning if that one was rolled back or corrected', async () => {
    const undone = [{}, { restores: 1, replaces: [2] }]
    assert.deepEqual(await warn(undone, [[3]]), [`${SAME} was rolled back`])
    assert.deepEqual(await warn([{}, { replaces: [2] }], [[3]]), [`${SAME} was replaced by a correction`])
    assert.deepEqual(await warn(undone, [[3]], '1'.repeat(64)), [])
    assert.deepEqual(await warn([{}, {}], [[3]]), [])
  })

  it("U34: is compared by its commit once the peers have deleted the earlier release's code", async () => {
    const commit = 'a'.repeat(40)
    const warnWithout = (description: string, record: object): Promise<string[]> => {
      const history = historyOf([{}, { replaces: [2] }], [[3]])
      const { remote, entry } = history.versions[1]!
      Object.assign(remote, { isLost: async () => true })
      Object.assign(entry.content, { description })
      return warnOfFailedContents({ history, record: { commit, hasUncommitted: false, ...record } } as never)
    }
    assert.deepEqual(await warnWithout('aaaaaaa Change the page', {}), [
      'this release has the same commit as version 2, which was replaced by a correction'
    ])
    for (const record of [{ commit: 'b'.repeat(40) }, { commit: null }, { hasUncommitted: true }])
      assert.deepEqual(await warnWithout('aaaaaaa Change the page', record), [])
    assert.deepEqual(await warnWithout('aaaaaaa with uncommitted changes Change the page', {}), [])
  })

  it('U34: can correct a version that the operator gives up, although it is not faulty', async () => {
    const history = historyOf([{}], [[1]])
    assert.equal(await findCorrection(history), undefined)
    assert.deepEqual((await findCorrection(history, 2))!.replaced, [history.newest!.entry])
  })
})

describe('U33 a clone of depth 1', () => {
  const [A, B, C] = [...'abc'].map((digit) => digit.repeat(40)) as [string, string, string]
  let clone: string
  before(() => {
    clone = mkdtempSync(join(tmpdir(), 'upstart-shallow-'))
    execFileSync('git', ['init', '--quiet', clone])
  })
  after(() => rmSync(clone, { recursive: true }))

  function check(hash: string, later: Shipped[], isForced = false, isAbridged = false): Promise<string[]> {
    const history = historyOf(later, [[later.length + 1]])
    const { log } = history.fleet.status
    if (isAbridged) Object.assign(history.fleet, { readWholeLog: async () => log }).status.log = log.slice(-1)
    const checkout = { top: clone, compareWith: async () => 'shallow' }
    return history.checkAncestry({ checkout, commit: { hash }, files: [] } as never, [], isForced)
  }

  it('is refused if its commit was released before the running one, unless that is forced', async () => {
    const later = [{ commit: A }, { commit: B }]
    for (const isAbridged of [false, true])
      await assert.rejects(check(A, later, false, isAbridged), {
        name: 'StaleParent',
        message: /^a{7} is older than b{7}/
      })
    assert.match((await check(A, later, true)).join(), /takes back the changes of b{7}/)
  })

  it('deploys a new commit, one that was undone or forced out, and one that only another service has had', async () => {
    const histories: [string, Shipped[]][] = [
      [C, [{ commit: A }, { commit: B }]],
      [B, [{ commit: A }, { commit: B }, { restores: 2, replaces: [3] }]],
      [B, [{ commit: A }, { commit: B }, { commit: A }]],
      [A, [{ name: 'Other', commit: A }, { commit: B }]]
    ]
    for (const [own, later] of histories)
      assert.match((await check(own, later)).join(), /because this clone is shallow/)
  })
})

async function correct(later: Shipped[], ...held: Held[]) {
  const found = await findCorrection(historyOf(later, held))
  return (
    found && {
      good: found.good?.version,
      replaced: found.replaced.map(({ content }) => content.version),
      ways: found.ways
    }
  )
}

describe('the correction of a release', () => {
  it('U34: is not needed while a version is merely on its way', async () => {
    assert.equal(await correct([{}], [1], [2]), undefined)
  })

  it('Z4: replaces a first release that awaits its adoption, or is refused if another service is in the way', async () => {
    const awaiting = (later: Shipped[]): ReleaseHistory => {
      const history = historyOf(later, [[0]])
      Object.assign(history.fleet.status.peers[0]!.objects['Desk']!, { why: { kind: 'adoption', peers: [] } })
      return history
    }
    assert.equal((await findCorrection(awaiting([])))?.replaced[0]?.hash, hashOf(1))
    await assert.rejects(findCorrection(awaiting([{ name: 'Blog' }])), { name: 'StaleParent' })
  })

  it('U34: replaces a failed or aborted version, and the versions that wait behind it', async () => {
    assert.deepEqual(await correct([{}], [1, 2]), { good: 1, replaced: [2], ways: ['h1'] })
    assert.deepEqual(await correct([{ aborted: true }, {}], [1]), { good: 1, replaced: [2, 3], ways: ['h1', 'h2'] })
  })

  it('U34: replaces a release with migrateOnce that no host permits', async () => {
    const history = historyOf([{}], [[1], [1]])
    const { log, peers } = history.fleet.status
    log[1]!.migrateOnce = { id: 'run', object: 'Desk', version: 2, peer: peers[0]!.peer, state: 'pending' } as never
    const replaced = []
    for (const { objects } of peers) {
      Object.assign(objects['Desk']!, { target: 2, why: { kind: 'allow', peers: [] } })
      replaced.push((await findCorrection(history))?.replaced.length)
    }
    assert.deepEqual(replaced, [undefined, 1])
  })

  it('U34: replaces a version whose migration has been running for long, which ends that migration', async () => {
    const correctDuring = async (phase: 'transforming' | 'proving', seconds: number, ...held: Held[]) => {
      const history = historyOf([{}], held)
      const { at, log, peers } = history.fleet.status
      log[1]!.fromServiceFile = true
      Object.assign(peers[0]!.objects['Desk']!, { phase, target: 2, since: Date.parse(at) / 1000 - seconds })
      return (await findCorrection(history))?.replaced.map(({ content }) => content.version)
    }
    assert.deepEqual(await correctDuring('transforming', 60, [1], [1]), [2])
    // Another host has finished the same migration.
    assert.equal(await correctDuring('transforming', 60, [1], [2]), undefined)
    assert.equal(await correctDuring('transforming', 1, [1]), undefined)
    assert.equal(await correctDuring('proving', 60, [1]), undefined)
    // On a new host, `migrate` is a part of the start.
    assert.deepEqual(await correctDuring('proving', 60, [0]), [2])
    assert.equal(await correctDuring('proving', 60, [0], [2]), undefined)
  })

  it('U34: ignores a failure in a version that the fleet has moved beyond', async () => {
    assert.equal(await correct([{}, {}, {}], [1, 2], [4]), undefined)
    assert.equal((await correct([{}, {}, {}], [1, 2], [3, 4]))!.good, 3)
  })

  it('U34: keeps the last good version through faulty corrections and rollbacks', async () => {
    const expected = { good: 1, replaced: [3], ways: ['h1', 'h2'] }
    assert.deepEqual(await correct([{}, { replaces: [2], corrects: 2 }], [2, 3]), expected)
    assert.deepEqual(await correct([{}, { replaces: [2], restores: 1 }], [2, 3]), expected)
    assert.equal((await correct([{}, { replaces: [2], corrects: 2 }, {}], [3, 4]))!.good, 3)
  })

  it("U34: replaces nothing that another service's version follows", async () => {
    const other = { name: 'Wiki' }
    assert.deepEqual(await correct([{}, other], [1, 2]), { good: 1, replaced: [], ways: [] })
    assert.deepEqual(await correct([{}, other, { corrects: 2 }], [1, 4]), { good: 1, replaced: [4], ways: ['h2'] })
    assert.deepEqual(await correct([{ aborted: true }, other], [1]), { good: 1, replaced: [], ways: [] })
  })

  it('U34: is not needed after the abort of another service, nor once a release has passed the own abort', async () => {
    assert.equal(await correct([{ name: 'Wiki', aborted: true }, {}], [3]), undefined)
    assert.equal(await correct([{ name: 'Cart', transform: 'transform.js', aborted: true }, {}], [3]), undefined)
    assert.equal(await correct([{ aborted: true }, { name: 'Wiki' }, { corrects: 2 }], [4]), undefined)
  })

  it('U34: never lets a peer skip a hand-written migration', async () => {
    await assert.rejects(correct([{ transform: 'transform.js' }], [1, 2]), { code: 'StaleParent' })
  })

  it('U34: is refused if its rollback could not have a way from every faulty version', async () => {
    const inRow = (count: number) => {
      const corrections = Array.from({ length: count - 1 }, (_, at) => ({ replaces: [at + 2], corrects: 2 }))
      return correct([{}, ...corrections], [1, count + 1])
    }
    assert.equal((await inRow(MAX_WAYS - 1))!.ways.length, MAX_WAYS - 1)
    await assert.rejects(inRow(MAX_WAYS), { code: 'StaleParent' })
  })

  it('U34: names exactly the peers that run a faulty version', async () => {
    const history = historyOf([{}, { replaces: [2], corrects: 2 }], [[1, 3], [2], [3]])
    const said = describeCorrection(history, (await findCorrection(history))!).join('\n')
    assert.deepEqual(said.match(/version \d on web-\d/g), ['version 2 on web-2', 'version 3 on web-3'])
    assert.doesNotMatch(said, /web-1/)
  })

  it('Q40: hands on the finding that a release cannot be rolled back, also after the peers have stopped publishing it', async () => {
    const history = historyOf([{ aborted: true }], [[2]])
    assert.equal(await findNewestFinding(history), undefined)
    const result = { version: 2, scope: 'all', findings: [], notes: [], skipped: [], isIrreversible: true }
    Object.assign(history.fleet.status.peers[0]!, { rehearsals: { Desk: result } })
    assert.equal(await findNewestFinding(history), 2)
    const notes = describeCorrection(history, (await findCorrection(history))!, 2)
    assert.match(notes.join(), /version 2 cannot be rolled back, so neither can this release/)
    const corrected = historyOf([{}, { replaces: [2], corrects: 2, irreversible: 2 }], [[3]])
    assert.equal(await findNewestFinding(corrected), 2)
  })

  it('Q40: hands that finding on across a rollback, unless the rollback has taken that release back', async () => {
    const later = [{}, { irreversible: 2 }]
    assert.equal(await findNewestFinding(historyOf([...later, { restores: 2, replaces: [3] }], [[4]])), 2)
    const undone = historyOf([...later, { restores: 1, replaces: [2, 3] }], [[4]])
    assert.equal(await findNewestFinding(undone), undefined)
  })

  it('Q40: hands on an earlier finding too, which still holds once a rollback has ended the newest one', async () => {
    const history = historyOf([{}, { irreversible: 2 }], [[2]])
    Object.assign(history.fleet.status.peers[0]!, { rehearsals: { Desk: { version: 3, isIrreversible: true } } })
    const both = { irreversible: 3, earlierIrreversible: [2] }
    assert.deepEqual(await findIrreversibleReleases(history), both)
    const undone = historyOf([{}, { irreversible: 2 }, both, { restores: 2, replaces: [3, 4] }], [[5]])
    assert.equal(await findNewestFinding(undone), 2)
  })
})

describe('B12 a service that has lost the code of all of its versions', () => {
  const plain = (count: number): Shipped[] => Array.from({ length: count }, () => ({}))
  const numbers = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, at) => from + at)

  async function supersede(later: Shipped[]) {
    const history = historyOf(later, [[0]])
    for (const { remote } of history.versions) Object.assign(remote, { isLost: async () => true })
    const { good, faulty } = (await findCorrection(history))!
    return { good: good?.version, faulty: faulty.map(({ version }) => version) }
  }

  it('has them all superseded by the next release', async () =>
    assert.deepEqual(await supersede(plain(2)), { good: undefined, faulty: [1, 2, 3] }))

  it('keeps the versions that one release cannot replace', async () =>
    assert.deepEqual(await supersede(plain(39)), { good: 40 - MAX_REPLACED, faulty: numbers(41 - MAX_REPLACED, 40) }))

  it('keeps an earlier version with an adapter or a hand-written migration', async () => {
    for (const special of [{ past: 'past' }, { past: 'superseding-passing' }, { transform: 'Desk.transform.js' }])
      assert.deepEqual(await supersede([special, {}, {}]), { good: 2, faulty: [3, 4] })
  })

  it('keeps the correction of a version with an adapter', async () =>
    assert.deepEqual(await supersede([{ past: 'past' }, { replaces: [2] }, {}]), { good: 3, faulty: [4] }))

  it('has only the newest version superseded if that version has an adapter', async () =>
    assert.deepEqual(await supersede([{}, { past: 'past' }]), { good: 2, faulty: [3] }))

  it('gets a release after a second loss too', async () => {
    const later = [...plain(15), { replaces: numbers(1, 16) }, ...plain(15)]
    assert.deepEqual(await supersede(later), { good: 17, faulty: numbers(18, 32) })
  })
})
