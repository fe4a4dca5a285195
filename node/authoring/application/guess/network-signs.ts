/** Finds signs that a service needs a database server or a queue. Without the network, most clients keep retrying instead of exiting. */
import { z } from 'zod'
import type { Project } from './project.ts'
import { findRequirements } from './python.ts'
import { readPythonPackages } from './python-packages.ts'

const wordsOf = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/))

/** The packages of npm, PyPI, RubyGems and Composer, and the repositories of Go modules. */
const QUEUE_PACKAGES = wordsOf(`bullmq bull bee-queue ioredis redis @redis/client iovalkey valkey amqplib kafkajs nats
  pg-boss graphile-worker agenda @aws-sdk/client-sqs celery rq django-rq django-redis dramatiq arq pika aio-pika kafka-python
  confluent-kafka sidekiq resque shoryuken bunny karafka predis/predis php-amqplib/php-amqplib go-redis asynq amqp091-go`)
const DATABASE_PACKAGES =
  wordsOf(`pg postgres pg-promise mysql mysql2 mariadb mongodb mongoose mssql oracledb psycopg psycopg2
  psycopg2-binary asyncpg mysqlclient pymysql pymongo trilogy mongoid ext-pdo_mysql ext-pdo_pgsql ext-mysqli pgx pq`)
const QUEUE_VARIABLE = /(^|_)(REDIS|VALKEY|(CLOUD)?AMQP|RABBITMQ|KAFKA|NATS|SQS|BROKER_URL)(_|$)/
const DATABASE_VARIABLE =
  /(^|_)((DATABASE|DB)_(UR[LI]|HOST|PASSWORD)|POSTGRES(QL)?|PG(HOST|PASSWORD)|MYSQL|MARIADB|MONGO(DB)?)(_|$)/
const SERVER_URL = /^(rediss?|amqps?|nats|postgres(ql)?|mysql2?|mongodb)(\+\w+)?:\/\/[^/]/
const BROKER_CLIENT = /\b(celery|rq|rqworker|dramatiq|rundramatiq|arq|sidekiq|resque|shoryuken)\b/
const SQLITE = /sqlite|\.db$/

const ADVICE =
  'add "needs: { network: true }", and allow that on the hosts with "upstart host set allow+=network". If it needs none, write "needs: { network: false }"'

function listPackages(project: Project): string[] {
  const readKeys = (file: string, key: string): string[] => {
    const schema = z.object({ [key]: z.record(z.string(), z.unknown()) })
    return Object.keys(schema.safeParse(project.readJson(file)).data?.[key] ?? {})
  }
  const ofPython = [...readPythonPackages(project, findRequirements(project))].filter(
    ([, one]) => one.isIndirect !== true
  )
  return [
    ...readKeys('package.json', 'dependencies'),
    ...readKeys('composer.json', 'require'),
    ...ofPython.map(([name]) => name),
    ...(project.readCode('Gemfile').match(/(?<=\bgem[ (]['"])[\w-]+/g) ?? []),
    ...(project.readCode('go.mod').match(/(?<=github\.com\/[\w-]+\/)[\w-]+(?!.*indirect)/g) ?? [])
  ]
}

interface NetworkKeys {
  /** The shell lines of the workers. */
  workers: readonly string[]
  data?: readonly string[] | undefined
  secrets?: { names: readonly string[] } | undefined
  variables?: Readonly<Record<string, string>> | undefined
}

/** Returns the clearest sign as a clause, or undefined if there is none. */
function findSign(project: Project, { workers, data = [], secrets, variables = {} }: NetworkKeys): string | undefined {
  const [client] = BROKER_CLIENT.exec(workers.join('\n')) ?? []
  if (client !== undefined) return `a worker runs ${client}`
  const url = Object.keys(variables).find((name) => SERVER_URL.test(variables[name]!))
  if (url !== undefined) return `${url} names a server`
  const packages = listPackages(project)
  // Many applications that run on SQLite support database servers too, and name their file in DATABASE_URL.
  const mayUseServer = !(data.length > 0 && [...data, ...packages].some((name) => SQLITE.test(name)))
  const isServerVariable = (name: string): boolean => mayUseServer && DATABASE_VARIABLE.test(name)
  const secret = secrets?.names.find((name) => QUEUE_VARIABLE.test(name) || isServerVariable(name))
  if (secret !== undefined) return `it has the secret ${secret}`
  const isDriver = (name: string): boolean => mayUseServer && DATABASE_PACKAGES.has(name)
  const used = packages.find((name) => QUEUE_PACKAGES.has(name) || isDriver(name))
  return used && `it depends on ${used}`
}

/** Returns a warning for a service that has no network, if it seems to need one. */
export function checkMissingNetwork(project: Project, keys: NetworkKeys): string[] {
  const sign = findSign(project, keys)
  if (sign === undefined) return []
  return [
    `the service has no network, although ${sign}. To reach a database or a queue, even on its own host, ${ADVICE}`
  ]
}
