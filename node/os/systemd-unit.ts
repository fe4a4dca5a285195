/** Units of systemd as they are in force: with drop-ins, specifiers and aliases, which the file of a unit does not show. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { Refusal } from '../../src/errors.ts'

const run = promisify(execFile)

/**
 * The values of these properties, as `systemctl show` prints them; of a property that this systemd does not know there is none.
 * @throws Refusal if systemd does not run here, or knows no such unit
 */
export async function showUnit<Name extends string>(
  unit: string,
  properties: readonly Name[]
): Promise<Partial<Record<Name, string>>> {
  const { stdout } = await run('systemctl', ['show', `--property=LoadState,${properties.join()}`, '--', unit]).catch(
    (cause: NodeJS.ErrnoException & { stderr?: string }) => {
      const why =
        cause.code === 'ENOENT' ? 'there is no systemctl here' : (cause.stderr ?? cause.message).split('\n', 1)[0]
      throw new Refusal('Usage', `unit ${unit} cannot be read: ${why}`, {
        fix: 'run the command on the host of the service',
        cause
      })
    }
  )
  const found: Record<string, string> = {}
  // A property with several values, such as EnvironmentFiles, has a line for each of them.
  for (const [, name = '', value = ''] of stdout.matchAll(/^(\w+)=(.*)$/gm))
    found[name] = found[name] === undefined ? value : `${found[name]}\n${value}`
  if (found['LoadState'] === 'not-found')
    throw new Refusal('Usage', `systemd knows no unit ${unit}`, { fix: 'see "systemctl list-units --all"' })
  return found as Partial<Record<Name, string>>
}

const MANAGER = 'org.freedesktop.systemd1'

/** Names in paths of D-Bus have letters and digits only. */
const pathOf = (id: string): string =>
  `/org/freedesktop/systemd1/unit/${id.replace(/[^A-Za-z0-9]/g, (one) => `_${one.charCodeAt(0).toString(16).padStart(2, '0')}`)}`

/**
 * The words of the command that starts the unit, with its variables not replaced yet. `systemctl show` does not tell words apart that
 * contain spaces.
 * @param id the name of the unit in systemd, no alias
 * @returns null if the bus does not answer
 */
export async function commandWords(id: string): Promise<string[] | null> {
  const property = [pathOf(id), `${MANAGER}.Service`, 'ExecStart']
  try {
    const { stdout } = await run('busctl', ['--json=short', 'get-property', MANAGER, ...property])
    // Each command is its path, its words, and how it ended last.
    const { data } = JSON.parse(stdout) as { data: [string, string[]][] }
    return data[0]?.[1] ?? null
  } catch {
    return null
  }
}
