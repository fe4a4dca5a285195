/** The module by which programs in TypeScript call a class over a gateway, without any package (SPEC U21). */
import type { Node } from '@babel/types'
import { type ClientPlan, gatewayCommand, WRITTEN_BY } from './client-plan.ts'
import { SourceModule } from './source-module.ts'

/** The types of the client: those of the class, with promises. */
function typesOf({ className, methods, types }: ClientPlan): string {
  const unknown = (name: string) => `  ${name}(...args: unknown[]): Promise<unknown>`
  if (types === undefined)
    return `/** Its types are not known: an earlier release has packed it. */\nexport interface ${className} {\n${methods.map(({ name }) => unknown(name)).join('\n')}\n}\n`
  const module = SourceModule.open('types.d.ts', types)
  const found = module.find(className)
  if (typeof found === 'string' || 'package' in found || found.node.type !== 'TSInterfaceDeclaration') return types
  const text = (node: Node) => types.slice(node.start!, node.end!)
  const edits = found.node.body.body.flatMap((one) => {
    if (one.type !== 'TSMethodSignature') return []
    const { returnType } = one
    const result = returnType?.type === 'TSTypeAnnotation' ? returnType.typeAnnotation : undefined
    return result === undefined || text(result).startsWith('Promise<') ? [] : [result]
  })
  let [whole, at] = ['', 0]
  for (const node of edits) {
    whole += `${types.slice(at, node.start!)}Promise<${text(node)}>`
    at = node.end!
  }
  // JSON has one kind of numbers.
  return (whole + types.slice(at)).replace(/^\/\/.*\n/, '').replaceAll(/\bbigint\b/g, 'number')
}

export function typescriptClient(plan: ClientPlan): string {
  const { className, version, methods } = plan
  const made = methods.map(
    ({ name, isRepeatable }) => `    ${name}: (...args) => call('${name}', ${isRepeatable}, args)`
  )
  return `/**
 * Calls ${className} as callers of version ${version} do, whatever the fleet runs. ${WRITTEN_BY}
 *
 * A peer serves it by HTTP: ${gatewayCommand(plan)}
 *
 *     const client = connect${className}('http://127.0.0.1:7001')
 */

${typesOf(plan)}
/** A call that failed. \`name\` is one of those in docs/signals.md, "Errors of calls". */
export class CallError extends Error {
  /** \`no\`: the call changed nothing. */
  readonly executed: 'no' | 'maybe'
  readonly retryAfterMs: number | undefined
  constructor(name: string, message: string, executed: 'no' | 'maybe', retryAfterMs?: number) {
    super(message)
    this.name = name
    this.executed = executed
    this.retryAfterMs = retryAfterMs
  }
}

export interface ClientOptions {
  /** For each call, with its repetitions. @default 10000 */
  timeoutMs?: number
  /** For each request, such as the group whose members answer: { 'upstart-group': 'shop' }. */
  headers?: Readonly<Record<string, string>>
}

interface Problem {
  title?: string
  detail?: string
  executed?: 'no' | 'maybe'
  retryAfterMs?: number
}

/** After these errors another attempt may succeed. */
const PASSING: ReadonlySet<string> = new Set(['Unavailable', 'OutcomeUnknown', 'DeadlineExceeded'])
const PAUSE_MS = 250

/** @param url of the gateway */
export function connect${className}(url: string, { timeoutMs = 10_000, headers = {} }: ClientOptions = {}): ${className} {
  const base = url.replace(/\\/+$/, '')
  /** @param isRepeatable whether it does no harm if the call is executed twice */
  async function call<Result>(method: string, isRepeatable: boolean, args: readonly unknown[]): Promise<Result> {
    const end = Date.now() + timeoutMs
    // Pages without HTTPS have no randomUUID.
    const id = crypto.getRandomValues(new Uint32Array(4)).join('-')
    for (;;) {
      const leftMs = Math.max(1, end - Date.now())
      const own = { 'content-type': 'application/json', 'upstart-call-id': id, 'upstart-deadline': String(leftMs) }
      let failure: CallError
      try {
        const response = await fetch(\`\${base}/call/${className}/\${method}\`, {
          method: 'POST',
          headers: { ...headers, ...own },
          // JSON has no undefined, and null would replace the default of a parameter.
          body: JSON.stringify(args.slice(0, 1 + args.findLastIndex((one) => one !== undefined))),
          // The peer answers in time, unless it is gone.
          signal: AbortSignal.timeout(leftMs + 1_000)
        })
        const text = await response.text()
        if (response.ok) return JSON.parse(text)
        const { title = 'OutcomeUnknown', detail = text, executed, retryAfterMs } = problemIn(text)
        failure = new CallError(title, detail, executed ?? (response.status === 503 ? 'no' : 'maybe'), retryAfterMs)
      } catch (cause) {
        const executed = wasRefused(cause) ? 'no' : 'maybe'
        failure = new CallError('OutcomeUnknown', \`\${url} did not answer: \${String(cause)}\`, executed)
      }
      const pauseMs = failure.retryAfterMs ?? PAUSE_MS
      const mayRepeat = PASSING.has(failure.name) && (isRepeatable || failure.executed === 'no')
      if (!mayRepeat || Date.now() + pauseMs >= end) throw failure
      await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
  }
  return {
${made.join(',\n')}
  }
}

function problemIn(text: string): Problem {
  try {
    return JSON.parse(text)
  } catch {
    // Of a proxy between this program and the peer.
    return {}
  }
}

/** Nothing listens there, so nothing was sent. */
const wasRefused = (error: unknown): boolean =>
  error instanceof Error && error.cause instanceof Error && 'code' in error.cause && error.cause.code === 'ECONNREFUSED'
`
}
