/** Starts a unit as systemd would, for tests on machines without it. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { wordsOf } from '../../../../node/authoring/pack/programs/started-program.ts'
import { parseVariables } from '../../../../node/library/program/host-variables.ts'

export function settingsOf(unit: string): Map<string, string[]> {
  const lines = [...readFileSync(unit, 'utf8').matchAll(/^([A-Z]\w+)=(.*)$/gm)]
  const grouped = Map.groupBy(lines, ([, name]) => name!)
  return new Map([...grouped].map(([name, found]) => [name, found.map(([, , value]) => value!.replaceAll('%%', '%'))]))
}

export async function startUnit(path: string): Promise<ChildProcess> {
  const unit = settingsOf(path)
  if (unit.get('ConditionPathExists')?.some((file) => existsSync(file.slice(1))))
    throw new Error(`${path} is not started, because its condition does not hold`)
  const environment = Object.fromEntries(
    unit.get('Environment')!.map((one) => {
      const [text = ''] = wordsOf(one)
      return [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)]
    })
  )
  for (const file of unit.get('EnvironmentFile') ?? [])
    Object.assign(environment, parseVariables(readFileSync(file, 'utf8'), 'systemd'))
  const [program = '', ...args] = wordsOf(unit.get('ExecStart')![0]!).map((word) => word.replaceAll('$$', '$'))
  const child = spawn(program, args, { cwd: unit.get('WorkingDirectory')![0]!, env: environment, stdio: 'inherit' })
  await once(child, 'spawn')
  return child
}
