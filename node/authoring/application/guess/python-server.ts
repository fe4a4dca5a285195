/** Finds the command of a Flask or FastAPI project, whose application object is usually in one of a few modules. */

import { quoted } from '../../../../src/shell-words.ts'
import { type Findings, guessed } from './findings.ts'
import type { Project } from './project.ts'
import type { PythonPackages } from './python-packages.ts'

const MODULES = ['wsgi.py', 'app.py', 'main.py', 'app/main.py', 'app/__init__.py']
const INSTANCE = /^(\w+)(?:: *[\w.]+)? *= *(?:\w+\.)?(Flask|FastAPI)\(/m
const FACTORY = /^def create_app\(/m

const toModule = (file: string): string => file.replace(/(\/__init__)?\.py$/, '').replaceAll('/', '.')
const runGunicorn = (application: string): string => `python3 -m gunicorn --bind 127.0.0.1:$PORT ${application}`

function findCommand(module: string, code: string, packages: PythonPackages): string | undefined {
  const [, name, framework] = INSTANCE.exec(code) ?? []
  if (framework === 'Flask') return runGunicorn(`${module}:${name}`)
  // The build adds gunicorn if the project lacks it, but no other server.
  const hasUvicorn = packages.has('uvicorn') || (packages.get('fastapi')?.extras.length ?? 0) > 0
  if (framework === 'FastAPI' && hasUvicorn) return `python3 -m uvicorn --host 127.0.0.1 --port $PORT ${module}:${name}`
  return FACTORY.test(code) && code.includes('Flask(') ? runGunicorn(quoted(`${module}:create_app()`)) : undefined
}

export function findPythonServer(project: Project, packages: PythonPackages): Findings {
  for (const file of MODULES.filter((one) => project.has(one))) {
    const command = findCommand(toModule(file), project.readCode(file), packages)
    if (command !== undefined) return { guesses: guessed(file, { command }) }
  }
  return {}
}
