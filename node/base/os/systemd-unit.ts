/** Reads the effective settings of systemd units. Unlike the unit file, they reflect drop-ins, specifiers and aliases. */
import { Refusal } from '../../../src/errors.ts'
import { runProgram } from './processes.ts'

/**
 * Returns the given properties as `systemctl show` prints them. Properties that this systemd does not know are omitted.
 * @throws Refusal if systemd is not running or the unit does not exist
 */
export async function showUnit<Name extends string>(
  unit: string,
  properties: readonly Name[]
): Promise<Partial<Record<Name, string>>> {
  const { stdout } = await runProgram('systemctl', [
    'show',
    `--property=LoadState,${properties.join()}`,
    '--',
    unit
  ]).catch((cause: NodeJS.ErrnoException & { stderr?: string }) => {
    const why =
      cause.code === 'ENOENT' ? 'systemctl is not installed' : (cause.stderr ?? cause.message).split('\n', 1)[0]
    throw new Refusal('Usage', `unit ${unit} cannot be read: ${why}`, {
      fix: 'run the command on the host that runs the service',
      cause
    })
  })
  const found: Record<string, string> = {}
  // A property with several values, such as EnvironmentFiles, has a line for each of them.
  for (const [, name = '', value = ''] of stdout.matchAll(/^(\w+)=(.*)$/gm))
    found[name] = found[name] === undefined ? value : `${found[name]}\n${value}`
  if (found['LoadState'] === 'not-found')
    throw new Refusal('Usage', `systemd has no unit named ${unit}`, { fix: 'see "systemctl list-units --all"' })
  return found as Partial<Record<Name, string>>
}

const MANAGER = 'org.freedesktop.systemd1'

/** Returns the D-Bus object path of a unit. All characters other than letters and digits must be escaped. */
const pathOf = (id: string): string =>
  `/org/freedesktop/systemd1/unit/${id.replace(/[^A-Za-z0-9]/g, (one) => `_${one.charCodeAt(0).toString(16).padStart(2, '0')}`)}`

/**
 * Returns the `ExecStart` arguments of a unit, with variables unexpanded. It uses D-Bus, because `systemctl show` is ambiguous
 * for arguments that contain spaces.
 * @param id the unit's real name, not an alias
 * @returns null if D-Bus does not respond
 */
export async function commandWords(id: string): Promise<string[] | null> {
  const property = [pathOf(id), `${MANAGER}.Service`, 'ExecStart']
  try {
    const { stdout } = await runProgram('busctl', ['--json=short', 'get-property', MANAGER, ...property])
    // Each command is a tuple of its path, its arguments and details of its last run.
    const { data } = JSON.parse(stdout) as { data: [string, string[]][] }
    return data[0]?.[1] ?? null
  } catch {
    return null
  }
}
