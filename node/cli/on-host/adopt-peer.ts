/** Finds the data directory for `upstart adopt`. A host has one peer, but all peers of a practice fleet are on one machine. */
import { existsSync, lstatSync, statSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import { quoted } from '../../../src/shell-words.ts'
import { directoryOf } from '../../peer/store/adoption-directory.ts'
import { lockAdoption, readJournal } from '../../platform/adoption/journal.ts'
import { askPeer } from '../../platform/adoption/peer-requests.ts'
import { CONTEXT_FILE, findContext, findUpwards } from '../fleet-selection.ts'
import { LocalPeer } from '../practice/local-peer.ts'

interface Search {
  /** The data directory of the peer that is installed on this host. */
  installed: string | undefined
  /** The value of `--context`. */
  contextFile: string | undefined
  isUndo: boolean
}

/** @throws Refusal if there is no peer, or if the command could mean several */
export async function findAdoptingPeer(name: string, { installed, contextFile, isUndo }: Search): Promise<string> {
  const isAdopting = (data: string): boolean => existsSync(directoryOf(data, name))
  if (installed !== undefined && isAdopting(installed)) return installed
  const context = await findContext(contextFile ?? findOwnContextFile())
  const practice = context?.isPractice === true ? context.hosts.map((host) => context.pathOf(host.name)) : []
  const adopting = practice.filter(isAdopting)
  if (adopting.length > 1) return await choosePeer(name, adopting, isUndo)
  const data = adopting[0] ?? installed ?? practice[0]
  if (data !== undefined) return data
  throw new Refusal('Usage', 'no peer is installed on this machine', {
    fix: "run the command on the peer's host, or pass the peer's data directory with --data DIR"
  })
}

/** `--unit` needs root, so under sudo the context file may also belong to the user who ran sudo. */
function findOwnContextFile(): string | undefined {
  const file = findUpwards(CONTEXT_FILE, '.')
  if (file === undefined || process.geteuid?.() !== 0) return undefined
  return [lstatSync(file), statSync(file)].every(({ uid }) => String(uid) === process.env['SUDO_UID'])
    ? file
    : undefined
}

/** An interrupted adoption comes first, then the first peer that waits for the data, and then the peer that has it. */
async function choosePeer(name: string, peers: readonly string[], isUndo: boolean): Promise<string> {
  const stepOf = (data: string): string => readJournal(data, name)?.journal.step ?? 'copying'
  const begun = peers.filter((data) => stepOf(data) !== 'copying')
  const interrupted = begun.find((data) => stepOf(data) !== 'adopted')
  if (interrupted !== undefined) return interrupted
  for (const data of isUndo ? [] : peers) if (await isWaiting(name, data)) return data
  if (begun.length <= 1) return begun[0] ?? peers[0]!
  throw new Refusal('Usage', `${begun.length} practice peers have adopted ${name}`, {
    fix: `choose one with ${begun.map((data) => `--data ${quoted(data)}`).join(' or ')}`
  })
}

async function isWaiting(name: string, data: string): Promise<boolean> {
  if (!(await new LocalPeer(data).isRunning())) return false
  using _ = lockAdoption(data, name)
  const { ready, step } = await askPeer(data, name, { order: 'look' })
  return ready || step === 'prepared'
}
