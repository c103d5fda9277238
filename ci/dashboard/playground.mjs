// Controls the pair of a running `validator dev`. Every wait is for a condition, never for a fixed time.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { openSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

// Only a failing test waits this long.
export const TIMEOUT_MS = 120_000
export const run = promisify(execFile)

// Returns the first truthy result of `probe`.
export async function until (what, probe) {
  const deadline = Date.now() + TIMEOUT_MS
  for (;;) {
    const result = await probe()
    if (result) return result
    assert.ok(Date.now() < deadline, `timed out waiting until ${what}`)
    await sleep(200)
  }
}

export class Machine {
  #process = null

  constructor (name, { validator, folder, basePort }) {
    // Each node has a hundred ports. They follow those of etcd and of the two other voters.
    const ports = basePort + { primary: 300, secondary: 400 }[name]
    Object.assign(this, { name, validator, folder, ledger: `${folder}/${name}` })
    this.dashboard = `http://127.0.0.1:${ports + 60}`
    this.rpcUrl = `http://127.0.0.1:${ports + 50}`
    process.on('exit', () => this.#process?.kill('SIGKILL'))
  }

  async command (...words) {
    return (await run(this.validator, ['--ledger', this.ledger, ...words])).stdout
  }

  takeOver () {
    return this.command('set-identity', `${this.folder}/keys/validator-keypair.json`)
  }

  // Performs the steps of screen.py on `validator monitor`, and returns the last screen.
  async screen (...steps) {
    return (await run('python3', ['screen.py', ...steps, '--', this.validator, '--ledger', this.ledger, 'monitor'])).stdout
  }

  // Returns a JSON document of the dashboard, or false while the machine is starting or down.
  report (name) {
    return fetch(`${this.dashboard}/${name}.json`).then((answer) => answer.ok && answer.json()).catch(() => false)
  }

  async rpc (method, ...params) {
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
    const answer = await (await fetch(this.rpcUrl, { method: 'POST', headers: { 'content-type': 'application/json' }, body })).json()
    assert.equal(answer.error, undefined, method)
    return answer.result
  }

  // The admin socket opens a moment after the dashboard has its first report.
  waitUntilStandby () {
    return until(`${this.name} stands by and has caught up`, async () => {
      const { node } = await this.report('pair')
      return node?.role === 'STANDBY' && node.caught_up && this.command('contact-info').catch(() => false)
    })
  }

  // An old owner relays for some seconds before it exits. Only then does the playground print its start command,
  // once. Later processes are ours, and are stopped with `stop`.
  async restart (...flags) {
    assert.equal(this.#process, null)
    const command = await until(`the playground says how to start ${this.name} again`, () => {
      const lines = readFileSync(`${this.folder}/../dev.log`, 'utf8').split('\n').slice(0, -1)
      return lines.find((line) => line.startsWith('  "') && line.includes(`"${this.ledger}"`))
    })
    const log = openSync(`${this.folder}/${this.name}-again.log`, 'a')
    this.#process = spawn('sh', ['-c', `exec ${command.trim()} "$@"`, 'sh', ...flags], { stdio: ['ignore', log, log] })
  }

  async stop (signal) {
    if (this.#process.kill(signal)) await once(this.#process, 'exit')
    this.#process = null
  }
}
