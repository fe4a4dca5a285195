/** Finds the peer that `scripts/deploy/install` has set up on this host. */
import { dirname, resolve } from 'node:path'
import { readFile } from '../config/configuration-file.ts'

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

/** Returns an address at which programs on this host reach the peer, or undefined if the peer chooses its port when it starts. */
export function localAddressOf({ values }: InstalledPeer, peer: string): string | undefined {
  const fixed = [values['listen']].flat().find((one): one is string => /\/tcp\/[1-9]\d*$/.test(String(one)))
  return fixed && `${fixed.replace('/ip4/0.0.0.0/', '/ip4/127.0.0.1/').replace('/ip6/::/', '/ip6/::1/')}/p2p/${peer}`
}
