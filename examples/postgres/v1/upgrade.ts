import { defineUpgrade } from 'upstart-peer'
import { postgres } from '../recipe.ts'

const server = postgres('/usr/lib/postgresql/15/bin')
export default defineUpgrade({ version: 1, description: 'PostgreSQL 15', classes: { Postgres: { server } } })
