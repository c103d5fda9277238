// A planned handover and a forced one, seen in a browser and in a terminal.
// Usage: node page.mjs VALIDATOR FOLDER BASE_PORT [PICTURES]
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { openSync, readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { chromium } from 'playwright-core'

const [validator, folder, base, pictures] = process.argv.slice(2)
const run = promisify(execFile)
const started = Date.now()
const say = (text) => console.log(`[${String(Math.round((Date.now() - started) / 1000)).padStart(4)} s] ${text}`)
// The nodes' hundreds follow etcd's: two voters, the primary, the secondary.
const page_of = { primary: Number(base) + 360, secondary: Number(base) + 460 }
const ledger = (name) => `${folder}/${name}`
const keypair = `${folder}/keys/validator-keypair.json`
const takeOver = () => run(validator, ['--ledger', ledger('secondary'), 'set-identity', keypair])

const { stdout: program } = await run('sh', ['-c', 'command -v chromium'])
const browser = await chromium.launch({
  executablePath: program.trim(),
  args: ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync']
})
const page = await browser.newPage({ viewport: { width: 1180, height: 900 } })
const origin = `http://127.0.0.1:${page_of.secondary}`
const asked = new Set()
page.on('request', (request) => asked.add(new URL(request.url()).origin))
const wrong = []
page.on('pageerror', (error) => wrong.push(error.message))

const headline = (pattern, timeout = 30_000) => page.waitForFunction(
  (source) => new RegExp(source).test(document.getElementById('headline').textContent), pattern, { timeout })
const take = async (name) => { if (pictures) await page.screenshot({ path: `${pictures}/${name}.png`, fullPage: true }) }
const screen = async (keys, seconds = 0) => (await run('python3', ['screen.py', keys, String(seconds), validator, '--ledger', ledger('secondary'), 'monitor'])).stdout
const rowsWithVotes = () => page.$$eval('#strip tr', (rows) => rows.filter((row) => /[●○·]/.test(row.textContent)).length)

await page.goto(origin + '/')
await headline('primary.* votes, last for slot')
assert.equal(await page.locator('.machine').count(), 2)
say('the page shows both machines, and who votes')
await page.waitForFunction(() => document.querySelectorAll('#strip td').length > 60, null, { timeout: 60_000 })

await takeOver()
await headline('secondary.* votes, last for slot')
await page.waitForFunction(() => [...document.querySelectorAll('#strip tr')].filter((row) => /[●○]/.test(row.textContent)).length >= 2, null, { timeout: 30_000 })
await new Promise((resolve) => setTimeout(resolve, 4_000))
await take('page-planned')
say('a planned handover is seen as it happens: the votes go on in the other row')

// By keyboard alone.
await page.focus('#scroll')
for (const key of ['ArrowLeft', 'ArrowLeft', 'ArrowRight']) await page.keyboard.press(key)
assert.match(await page.textContent('#slot'), /^Slot [\d,]+: .*; the identity was with /)
await page.reload()

// Whoever loses the identity ends, as it should. Started again the primary takes it back, and the secondary stands by.
const again = (name) => {
  const lines = readFileSync(`${folder}/../dev.log`, 'utf8').split('\n')
  const command = lines.findLast((line) => line.startsWith('  "') && line.includes(`"${ledger(name)}"`))
  assert.ok(command, 'the playground says how to start it again')
  const log = openSync(`${folder}/${name}-again.log`, 'a')
  return spawn('sh', ['-c', `exec ${command.trim()}`], { stdio: ['ignore', log, log] })
}
const primary = again('primary')
await headline('This machine does not answer', 60_000)
await new Promise((resolve) => setTimeout(resolve, 1_000))
const secondary = again('secondary')
await headline('primary.* votes, last for slot')
say('the page outlives its machine, and goes on with it')
await page.waitForFunction(() => document.querySelectorAll('.machine').length === 2 && document.querySelectorAll('#strip td').length > 60, null, { timeout: 60_000 })
const planned = await screen('p')
assert.match(planned, /A handover to this machine would/)
assert.match(planned, /STANDBY.*ACTIVE/)
say('the screen shows the plan')

const hold = async () => JSON.parse((await run(validator, ['--ledger', ledger('secondary'), 'failover', 'hold', 'show', '--output', 'json'])).stdout)
await screen('tophy')
assert.equal((await hold()).held, false)
assert.doesNotMatch(await page.textContent('#headline'), /secondary[^;]* votes, last for slot/)
assert.match(await screen('o#', 5), /forbidden on both machines until \d/)
const { hold: { at, until } } = await hold()
assert.equal(until - at, 3_600_000)
await headline('automatic failover is on hold')
await screen('o#', 5)
assert.equal((await hold()).held, false)
say('typed words change nothing, and a confirmed hold ends after an hour')

primary.kill('SIGKILL')
await headline('primary.* is silent')
const silent = await screen('h')
assert.match(silent, /is silent/)
assert.match(silent, /To confirm, type \d+ and Enter/)
say('a machine that has died is shown as silent, on the page and on the screen')

const forced = await screen('h#', 6)
assert.match(forced, /ACTIVE/)
await headline('secondary.* votes, last for slot')
await new Promise((resolve) => setTimeout(resolve, 5_000))
await take('page-forced')
assert.ok(await rowsWithVotes() >= 2)
say('the code on the screen has taken over')

assert.deepEqual([...asked], [origin], 'no outside address is asked for anything')
assert.deepEqual(wrong, [])
const foreign = await fetch(`${origin}/pair.json`, { method: 'POST' })
assert.equal(foreign.status, 405)

if (pictures) {
  await page.setViewportSize({ width: 760, height: 500 })
  for (const [name, text] of [['screen-planned', planned], ['screen-silent', silent]]) {
    await page.setContent('<body style="margin:0;background:#14171a;color:#e8eaec"><pre style="margin:0;padding:14px;font:14px/1.25 monospace"></pre>')
    await page.locator('pre').evaluate((element, shown) => { element.textContent = shown }, text)
    await page.locator('pre').screenshot({ path: `${pictures}/${name}.png` })
  }
}
await browser.close()
secondary.kill('SIGTERM')
say('the pair, seen')
