/** Generates the clients of a class without packing it, and runs programs that use them. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { pino } from 'pino'
import type { ClientPlan } from '../../../../node/authoring/types/client-plan.ts'
import { extractDeclarations } from '../../../../node/authoring/types/declarations.ts'
import { pythonClient } from '../../../../node/authoring/types/python-client.ts'
import { pythonModuleName } from '../../../../node/authoring/types/python-names.ts'
import { typescriptClient } from '../../../../node/authoring/types/typescript-client.ts'
import { encodeArguments } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { signatureGraphsIn } from '../../../../node/base/types/type-graph.ts'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import type { CallRequest, Value } from '../../../../src/versions/author-api.ts'
import { callingPeer } from '../../peer/gateway/calling-peer.ts'

/** @param members the lines of the interface. Methods whose names begin with "get" are observers. */
export function planOf(className: string, members: readonly string[], declarations = ''): ClientPlan {
  const methods = members
    .map((one) => /^\w+/.exec(one)![0])
    .map((name) => ({ name, isRepeatable: name.startsWith('get') }))
  return {
    className,
    version: 1,
    methods,
    types: `export interface ${className} {\n${members.join('\n')}\n}\n${declarations}`
  }
}

/** Writes both clients, and returns the imported TypeScript client. */
export async function writeClients(directory: string, plan: ClientPlan): Promise<any> {
  const name = pythonModuleName(plan.className)
  writeFileSync(join(directory, `${name}.py`), pythonClient(plan).text)
  writeFileSync(join(directory, `${name}.mts`), typescriptClient(plan).text)
  return await import(pathToFileURL(join(directory, `${name}.mts`)).href)
}

/** Runs a program next to the modules. @returns its lines of output */
export async function runPython(directory: string, program: string, variables = {}): Promise<string[]> {
  writeFileSync(join(directory, 'test-program.py'), program)
  const options = { cwd: directory, env: { ...process.env, PYTHONUTF8: '1', ...variables } }
  const { stdout } = await promisify(execFile)('python3', ['-W', 'error', 'test-program.py'], options)
  return stdout.split('\n').slice(0, -1)
}

export interface TestGateway {
  url: string
  close(): Promise<void>
}

/** Opens a gateway on a free port. @param open the function of an earlier release, to test that release's gateway */
export async function gatewayFor(
  pinned: string,
  call: (request: CallRequest) => Promise<Value>,
  open = openGateway
): Promise<TestGateway> {
  const lines: string[] = []
  const log = pino({}, { write: (line) => void lines.push(line) })
  const gateway = await open({ gateway: [`${pinned}=127.0.0.1:0`], proxy: [] }, callingPeer(call), log)
  return { url: new URL(JSON.parse(lines[0]!).gateway).origin, close: () => gateway.close(0) }
}

/** Opens the gateways for versions 1 and 2 of the class Shop, which decode JSON by the types in its source. */
export async function openShopGateways(
  source: string,
  call: (version: number, method: string, ...args: Value[]) => Promise<Value>
): Promise<TestGateway[]> {
  const names = [...readFileSync(source, 'utf8').matchAll(/(\w+): '(?:observer|mutator)'/g)].map(([, name]) => name!)
  const signatures = signatureGraphsIn(extractDeclarations(source, 'Shop', names).text, 'Shop')
  const open: typeof openGateway = (listeners, peer, ...more) =>
    openGateway(listeners, { ...peer, signaturesOf: () => signatures }, ...more)
  return await Promise.all(
    [1, 2].map((version) => gatewayFor(`Shop@${version}`, ({ method, args }) => call(version, method, ...args), open))
  )
}

/** Returns arguments as they would arrive from the library. */
export const sentArguments = (args: Value[]): Value[] =>
  encodeArguments({ class: 'Shop', version: 1, method: 'any', args }).value as Value[]

/** Returns a value as it would arrive in another process. */
export const sent = <Kind>(value: Kind): Kind => Encoded.of(value).value as Kind
