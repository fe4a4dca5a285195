/** Finds the peer that `scripts/deploy/install` has set up on this host. */
import { dirname, resolve } from 'node:path'
import { readFile } from '../../peer/config/configuration-file.ts'
import { isAssigned, isLosable, portIn } from '../../peer/network/address-strings.ts'

export interface InstalledPeer {
  /** The path of the peer's configuration file. */
  file: string
  root: string
  data: string
  values: Readonly<Record<string, unknown>>
}

/** Reads the settings without validating them, because the peer may run another release. @throws Refusal `Usage` */
export function readInstalledPeer(file: string): InstalledPeer {
  const { values } = readFile(file)
  const [root, data] = ['root', 'data'].map((name) => resolve(dirname(file), String(values[name] ?? name)))
  return { file, root: root!, data: data!, values }
}

/** Returns the addresses at which programs on this host reach the peer. There are none if the peer chooses its port when it starts. */
export function listLocalAddresses({ values }: InstalledPeer, peer: string): string[] {
  const fixed = [values['listen']].flat().filter((one): one is string => /\/tcp\/[1-9]\d*$/.test(String(one)))
  if (fixed.length === 0) return []
  const present = fixed.find((address) => !isLosable(address) || isAssigned(address))
  // A peer whose host has lost all its addresses listens on loopback.
  const tried = present === undefined ? [...fixed, `/ip4/127.0.0.1/tcp/${portIn(fixed[0]!)}`] : [present]
  return tried.map(
    (one) => `${one.replace('/ip4/0.0.0.0/', '/ip4/127.0.0.1/').replace('/ip6/::/', '/ip6/::1/')}/p2p/${peer}`
  )
}
