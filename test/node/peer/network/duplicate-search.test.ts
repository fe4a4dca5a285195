import assert from 'node:assert/strict'
import { pino } from 'pino'
import { IdentityConflict } from '../../../../node/peer/daemon/joining/identity-conflict.ts'
import { createPeerKey, type PeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { ProcessPair } from '../../../../node/peer/network/attest-protocol.ts'
import { OwnDuplicates, PeerDuplicates } from '../../../../node/peer/network/duplicate-search.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import type { Wire } from '../../../../node/peer/network/wire.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { DuplicateStatus } from '../../../../src/overlay/membership/duplicate-election.ts'
import { attestationForm } from '../../../../src/overlay/protocol/attestation-signing.ts'
import { FLEET, record, until } from './contract.ts'

interface Process {
  network: Network
  duplicates: OwnDuplicates
  statuses: DuplicateStatus[]
}

describe('two processes with one identity, over libp2p (SPEC I7)', () => {
  const closing: (() => Promise<void> | void)[] = []
  let key: PeerKey
  let neighbour: Network
  let found: ProcessPair[]
  let witness: PeerDuplicates
  /** The number of attestations that have been signed. */
  let sealed = 0
  /** The incoming sessions that the neighbour has seen. */
  let entered: Wire[]

  const create = async (own: PeerKey, listen = ['/ip4/127.0.0.1/tcp/0']): Promise<Network> => {
    const network = await createNetwork({ fleet: FLEET, key: own, listen })
    closing.push(() => network.close())
    return network
  }
  const fail = (error: unknown): never => assert.fail(String(error))

  const start = async (own = key, listen?: string[]): Promise<Process> => {
    const network = await create(own, listen)
    const statuses: DuplicateStatus[] = []
    const form = attestationForm(FLEET, own.seed)
    const duplicates = new OwnDuplicates({
      network,
      form: {
        ...form,
        seal: (attestation) => {
          sealed += 1
          return form.seal(attestation)
        }
      },
      addressesOf: (peer) => (peer === neighbour.peer ? neighbour.addresses() : []),
      changed: (status) => void statuses.push(status),
      failed: fail,
      tickMs: 20
    })
    closing.push(() => duplicates.close())
    await duplicates.serve()
    record(network)
    return { network, duplicates, statuses }
  }

  /** Opens a session with the neighbour, and returns the neighbour's end of it. */
  const enter = async ({ network }: Process): Promise<Wire> => {
    const count = entered.length
    await network.wire(neighbour.peer, neighbour.addresses(), 'call')
    await until('the neighbour sees the session', () => entered.length > count)
    return entered.at(-1)!
  }

  beforeEach(async () => {
    key = await createPeerKey()
    found = []
    entered = []
    neighbour = (await start(await createPeerKey())).network
    const form = attestationForm(FLEET)
    const note = (_: string, processes: ProcessPair): void => void found.push(processes)
    witness = new PeerDuplicates({ fleet: FLEET, form, found: note, failed: fail, pauseMs: 10 })
    closing.push(() => witness.close())
    await neighbour.serve('call', (wire) => {
      wire.listen({ data: () => undefined, closed: () => undefined })
      entered.push(wire)
      witness.onSession(wire)
    })
  })

  afterEach(async () => {
    for (const close of closing.splice(0).reverse()) await close()
  })

  it('a common neighbour informs both, and one of them stops', async () => {
    const original = await start()
    const clone = await start()
    original.duplicates.onNeighbours(true)
    await enter(original)
    await enter(clone)
    await until('both know', () => [original, clone].every(({ duplicates }) => duplicates.status.others.length === 1))
    await until('the neighbour knows', () => found.length === 1)
    assert.equal(original.duplicates.status.role, 'staying')
    assert.equal(clone.duplicates.status.role, 'stopped')
    assert.deepEqual(clone.duplicates.status.others[0]!.addresses, original.network.addresses())
    assert.deepEqual(original.duplicates.status.others[0]!.addresses, clone.network.addresses())
  })

  it('a dead old connection is not a second process', async () => {
    const refused = new Refusal('Unreachable', 'no answer')
    const asked: string[] = []
    const old = { peer: key.peer, open: true } as Wire
    old.beside = async (protocol) => {
      asked.push(protocol)
      throw refused
    }
    witness.onSession(old)
    const after = await start()
    await enter(after)
    await until('it was tried three times', () => asked.length === 3)
    // A live duplicate is still detected despite the dead connection.
    await enter(await start())
    await until('the neighbour knows', () => found.length === 1)
    assert.equal(after.duplicates.status.others.length, 1)
  })

  it('one process with two sessions is not a duplicate', async () => {
    const only = await start()
    await enter(only)
    const answers = sealed
    await enter(only)
    await until('it was asked', () => sealed === answers + 3)
    assert.deepEqual([found, only.statuses], [[], []])
  })

  it('the stopped process proves through a neighbour that it is alive', async () => {
    const original = await start(key, [])
    const clone = await start()
    original.duplicates.onNeighbours(true)
    await enter(original)
    await enter(clone)
    await until('one stops', () => clone.duplicates.status.role === 'stopped')
    await until('the neighbour knows', () => found.length === 1)
    const seenAt = (): number => original.duplicates.status.others[0]!.seenAt
    const before = seenAt()
    await clone.network.close()
    await until('it is seen again', () => seenAt() > before)
  })

  it('records that a process did not sign reveal the other one', async () => {
    const original = await start()
    const clone = await start()
    original.duplicates.onNeighbours(true)
    original.duplicates.suspect(original.network.addresses())
    original.duplicates.suspect(clone.network.addresses())
    await until('both know', () => [original, clone].every(({ duplicates }) => duplicates.status.others.length === 1))
    assert.equal(clone.duplicates.status.role, 'stopped')
  })

  it('I8: a process withdraws on a full disk, too', async () => {
    const original = await start()
    original.duplicates.onNeighbours(true)
    await enter(original)
    const network = await create(key)
    const withdrawn: string[] = []
    const nothing = (): void => undefined
    const identity = new IdentityConflict({
      ...{ key, network, directory: '/data', log: pino({ level: 'silent' }) },
      ...{ post: nothing, alarm: nothing, changed: nothing, addressesOf: () => [] },
      store: {
        read: () => new Map(),
        commit: () => {
          throw new Refusal('NoSpace', 'no space left')
        }
      },
      withdrawn: (reason) => withdrawn.push(reason)
    })
    closing.push(() => identity.close())
    await identity.serve()
    record(network)
    await enter({ network } as Process)
    await until('it withdraws', () => withdrawn.length === 1)
    assert.match(withdrawn[0]!, /identity/)
  })
})
