/** The module by which programs in Python call a class over a gateway, with the standard library alone (SPEC U21). */
import type { Node } from '@babel/types'
import { type ClientMethod, type ClientPlan, gatewayCommand, WRITTEN_BY } from './client-plan.ts'
import { PythonTypes, pythonName } from './python-types.ts'
import { SourceModule } from './source-module.ts'

interface Method {
  name: string
  /** With their hints, as they stand in the definition. */
  parameters: [name: string, hint: string][]
  /** As they are sent. */
  args: string
  result: string
}

const UNKNOWN = (name: string): Method => ({ name, parameters: [['*args', 'Any']], args: 'list(args)', result: 'Any' })

function methodOf(name: string, node: Node, types: PythonTypes): Method {
  if (node.type !== 'TSMethodSignature') return UNKNOWN(name)
  const place = name[0]!.toUpperCase() + name.slice(1)
  const parameters: Method['parameters'] = []
  const sent: string[] = []
  let rest = ''
  for (const one of node.params as Node[]) {
    if (one.type === 'RestElement') {
      const [, element = 'Any'] = /^list\[(.*)\]$/.exec(types.hint(one.typeAnnotation, place)) ?? []
      parameters.push(['*args', element])
      rest = ', *args'
    } else if (one.type === 'Identifier') {
      const type = types.hint(one.typeAnnotation, place + one.name[0]!.toUpperCase() + one.name.slice(1))
      const own = pythonName(one.name)
      parameters.push([own, one.optional === true ? `${type} = _OMITTED` : type])
      sent.push(own)
    } else return UNKNOWN(name)
  }
  return {
    name,
    parameters,
    args: `[${sent.join(', ')}${sent.length === 0 ? rest.slice(2) : rest}]`,
    result: types.hint(node.returnType, `${place}Result`)
  }
}

/** A method hides the type of its name in the hints of its class. */
const BUILT_IN = /\b(bool|dict|float|int|list|str)\b(?!')/g

function methodsOf({ className, methods, types: text }: ClientPlan): {
  made: [Method, ClientMethod][]
  declarations: readonly string[]
} {
  if (text === undefined) return { made: methods.map((one) => [UNKNOWN(one.name), one]), declarations: [] }
  const module = SourceModule.open('types.d.ts', text)
  const found = module.find(className)
  const members =
    typeof found === 'object' && 'node' in found && found.node.type === 'TSInterfaceDeclaration'
      ? found.node.body.body
      : []
  const types = new PythonTypes(module)
  const made = methods.map((one): [Method, ClientMethod] => {
    const member = members.find((node) => 'key' in node && node.key.type === 'Identifier' && node.key.name === one.name)
    return [member === undefined ? UNKNOWN(one.name) : methodOf(one.name, member, types), one]
  })
  return { made, declarations: types.declarations }
}

export function pythonClient(plan: ClientPlan): string {
  const { className, version, types } = plan
  const { made, declarations } = methodsOf(plan)
  const isHidden = made.some(([{ name }]) => name.replace(BUILT_IN, '') === '')
  const shown = (hint: string) => (isHidden ? hint.replaceAll(BUILT_IN, 'builtins.$1') : hint)
  const texts = made.map(
    ([{ name, parameters, args, result }, { isRepeatable }]) => `
    def ${pythonName(name)}(${['self', ...parameters.map(([own, hint]) => `${own}: ${shown(hint)}`)].join(', ')}) -> ${shown(result)}:
        ${result === 'None' ? '' : `answer: ${shown(result)} = `}self._call('${name}', ${isRepeatable ? 'True' : 'False'}, ${args})
${result === 'None' ? '' : '        return answer\n'}`
  )
  return `"""Calls ${className} as callers of version ${version} do, whatever the fleet runs. ${WRITTEN_BY}

A peer serves it by HTTP: ${gatewayCommand(plan)}

    client = ${className}('http://127.0.0.1:7001')
${types === undefined ? '\nIts types are not known: an earlier release has packed it.\n' : ''}"""
from __future__ import annotations

${isHidden ? 'import builtins\n' : ''}import http.client
import json
import time
import urllib.error
import urllib.request
import uuid
from typing import TYPE_CHECKING, Any, Literal, TypedDict

if TYPE_CHECKING:
    from typing import NotRequired, TypeAlias

${declarations.map((text) => `\n${text}\n`).join('')}
class CallError(Exception):
    """A call that failed. \`name\` is one of those in docs/signals.md, "Errors of calls"."""

    def __init__(self, name: str, message: str, executed: Literal['no', 'maybe'], retry_after: float | None = None) -> None:
        super().__init__(f'{name}: {message}')
        self.name = name
        #: 'no': the call changed nothing.
        self.executed = executed
        self.retry_after = retry_after


_OMITTED: Any = object()
#: After these errors another attempt may succeed.
_PASSING = {'Unavailable', 'OutcomeUnknown', 'DeadlineExceeded'}
_PAUSE = 0.25


class ${className}:
    """\`timeout\`: seconds for each call, with its repetitions. \`headers\`: for each request, such as {'upstart-group': 'shop'}."""

    def __init__(self, url: str, timeout: ${shown('float')} = 10, headers: ${shown('dict[str, str]')} | None = None) -> None:
        self._url = url.rstrip('/')
        self._timeout = timeout
        self._headers = headers or {}
${texts.join('')}
    def _call(self, method: ${shown('str')}, repeatable: ${shown('bool')}, args: ${shown('list[Any]')}) -> Any:
        end = time.monotonic() + self._timeout
        call_id = str(uuid.uuid4())
        # JSON has no omitted arguments, and null would replace the default of a parameter.
        while args and args[-1] is _OMITTED:
            args = args[:-1]
        body = json.dumps([None if one is _OMITTED else one for one in args]).encode()
        while True:
            left = max(0.001, end - time.monotonic())
            own = {'content-type': 'application/json', 'upstart-call-id': call_id, 'upstart-deadline': str(max(1, int(left * 1000)))}
            request = urllib.request.Request(f'{self._url}/call/${className}/{method}', body, {**self._headers, **own})
            try:
                # The peer answers in time, unless it is gone.
                with urllib.request.urlopen(request, timeout=left + 1) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                failure = _failure(error)
            except (OSError, http.client.HTTPException) as error:
                refused = isinstance(getattr(error, 'reason', error), ConnectionRefusedError)
                failure = CallError('OutcomeUnknown', f'{self._url} did not answer: {error}', 'no' if refused else 'maybe')
            pause = _PAUSE if failure.retry_after is None else failure.retry_after
            may_repeat = failure.name in _PASSING and (repeatable or failure.executed == 'no')
            if not may_repeat or time.monotonic() + pause >= end:
                raise failure
            time.sleep(pause)


def _failure(error: urllib.error.HTTPError) -> CallError:
    text = error.read().decode(errors='replace')
    try:
        problem = json.loads(text)
    except ValueError:
        # Of a proxy between this program and the peer.
        problem = {}
    executed = problem.get('executed', 'no' if error.code == 503 else 'maybe')
    pause = problem.get('retryAfterMs')
    return CallError(problem.get('title', 'OutcomeUnknown'), problem.get('detail', text), executed, None if pause is None else pause / 1000)
`
}
