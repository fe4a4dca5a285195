/** Finds out whether this host has installed updates that take effect only with a reboot. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { release, uptime } from 'node:os'
import { join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'

export interface Boot {
  /** The directory that contains `boot` and `run`. */
  readonly root: string
  /** The output of `uname -r`. */
  readonly kernel: string
  /** When the host booted, in Unix milliseconds. */
  readonly at: number
}

export const readBoot = (): Boot => ({ root: '/', kernel: release(), at: Date.now() - 1000 * uptime() })

const IMAGE = 'vmlinuz-'
const REQUEST = '/run/reboot-required'

/** Returns `-cloud-amd64` for `6.1.0-18-cloud-amd64`. A kernel of another flavour is an alternative, and not an update. */
const flavourOf = (kernel: string): string => /-[a-z].*/.exec(kernel)?.[0] ?? ''
const compare = (a: string, b: string): number => a.localeCompare(b, 'en', { numeric: true })

/** Returns why the host needs a reboot. Debian writes its request only if certain packages are installed, so kernels are compared too. */
export function findRebootNeed(boot = readBoot()): string | undefined {
  const isRequested = existsSync(join(boot.root, REQUEST))
  return findNewerKernel(boot) ?? (isRequested ? `a package has created ${REQUEST}` : undefined)
}

export function findNewerKernel({ root, kernel, at }: Boot): string | undefined {
  // A container runs the kernel of its host, whatever it has installed.
  if (existsSync(join(root, 'run/systemd/container'))) return undefined
  const newest = unlessCode(() => readdirSync(join(root, 'boot')), [], 'ENOENT')
    .flatMap((name) => (name.startsWith(IMAGE) ? [name.slice(IMAGE.length)] : []))
    .filter((one) => flavourOf(one) === flavourOf(kernel))
    .sort(compare)
    .at(-1)
  if (newest !== undefined && compare(newest, kernel) > 0) return `kernel ${newest} is installed, but ${kernel} runs`
  // An update that keeps the kernel's ABI also keeps its name. dpkg then creates a new file.
  const changedAt = statSync(join(root, 'boot', `${IMAGE}${kernel}`), { throwIfNoEntry: false })?.birthtimeMs ?? 0
  return changedAt > at ? `kernel ${kernel} was replaced after the boot` : undefined
}
