// Polls the node, and switches the theme.
/* global byId, dayAndTime, showEpoch, showPair, showStartup, showTiles, showVerdict */

const THEMES = ['system', 'light', 'dark']
const prefersDark = matchMedia('(prefers-color-scheme: dark)')
let theme = 'system'

function applyTheme () {
  document.documentElement.dataset.theme = theme === 'system' ? (prefersDark.matches ? 'dark' : 'light') : theme
  byId('theme').textContent = `Theme: ${theme}`
}

try {
  theme = THEMES.find((name) => name === localStorage.getItem('theme')) ?? theme
} catch { /* The browser blocks storage, so the theme follows the system. */ }
applyTheme()
prefersDark.addEventListener('change', applyTheme)
byId('theme').addEventListener('click', () => {
  theme = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]
  applyTheme()
  try {
    localStorage.setItem('theme', theme)
  } catch { /* The browser blocks storage, so the choice lasts until the page is reloaded. */ }
})

let pair = null
let epoch = null
const setState = (name, isOn) => document.body.classList.toggle(name, isOn)

// Returns the node's report, or its start-up progress. Returns neither if the node does not answer.
async function request (path) {
  try {
    const answer = await fetch(path, { signal: AbortSignal.timeout(8000) })
    if (answer.ok) return { report: await answer.json() }
    return answer.status === 503 ? { starting: await answer.json() } : {}
  } catch {
    return {}
  }
}

function drawEpoch () {
  if (!epoch || !pair) return
  showTiles(epoch, pair)
  showEpoch(epoch, pair)
}

async function refreshPair () {
  const { report, starting } = await request('pair.json')
  setState('stale', !report)
  if (report) {
    const isFirst = !pair
    pair = report
    setState('waiting', false)
    showPair(pair)
    if (isFirst) drawEpoch()
    else if (epoch) showTiles(epoch, pair)
    return
  }
  const age = pair ? ` The figures below are from ${dayAndTime(pair.at_unix_ms)}.` : ''
  showStartup(starting?.startup)
  showVerdict(starting
    ? { level: 'warn', word: 'Starting', text: `This machine is starting, and cannot vote or take over yet.${age}` }
    : { level: 'bad', text: `This machine does not answer.${age} Check the other machine's dashboard.` })
}

async function refreshEpoch () {
  const { report } = await request('epoch.json')
  epoch = report ?? epoch
  setState('no-epoch', !epoch)
  setState('stale-epoch', !report && !document.body.classList.contains('stale'))
  if (report) drawEpoch()
}

// An error while drawing must not leave an old verdict on the page, or end the polling.
async function poll (refresh, pauseMs) {
  try {
    await refresh()
  } catch (error) {
    showVerdict({ level: 'bad', text: `This page cannot show the machine's answer (${error.message}). Reload it.` })
    throw error
  } finally {
    setTimeout(poll, pauseMs, refresh, pauseMs)
  }
}

setState('no-epoch', true)
addEventListener('resize', drawEpoch)
poll(refreshPair, 500)
poll(refreshEpoch, 2000)
