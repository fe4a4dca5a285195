import { defineUpgrade } from 'upstart-peer'
import { postgres } from '../recipe.ts'

const v15 = '/usr/lib/postgresql/15/bin'
const v18 = '/opt/postgresql-18/bin'
const transform = { command: ['bash', './migrate.sh', 'up', v15, v18] }
const undo = { command: ['bash', './migrate.sh', 'down', v18, v15] }
const Postgres = { server: postgres(v18), transform, undo, needs: { files: ['/opt/postgresql-18'] } }
export default defineUpgrade({ version: 2, description: 'PostgreSQL 18', classes: { Postgres } })
