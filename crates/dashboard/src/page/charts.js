// Draws the charts as SVG, and lets the pointer and the arrow keys select a point in them.
/* global byId, count, fill, html, isSet, number, percent, sol, svg, time */

const plots = new Map()

// Sets the selectable points of a plot: { key, left, width, describe }, from left to right. The selected point is
// described in the element that the plot's aria-describedby names.
export function setPoints (id, points) {
  if (!plots.has(id)) plots.set(id, listen(byId(id)))
  const plot = plots.get(id)
  plot.points = points
  moveCursor(plot)
}

function moveCursor ({ element, cursor, points, key }) {
  const point = points.find((point) => point.key === key)
  if (!point) return cursor.remove()
  Object.assign(cursor.style, { left: `${point.left - 1}px`, width: `${point.width + 2}px` })
  element.append(cursor)
}

function listen (element) {
  const readout = byId(element.getAttribute('aria-describedby'))
  const hint = readout.textContent
  const plot = { element, cursor: html('div', { class: 'cursor' }), points: [], key: null }
  readout.setAttribute('aria-live', 'polite')
  const select = (point) => {
    plot.key = point?.key ?? null
    readout.textContent = point ? point.describe() : hint
    moveCursor(plot)
  }
  const selectNearest = (event) => {
    const x = event.clientX - element.getBoundingClientRect().left + element.scrollLeft
    const distance = (point) => Math.abs(point.left + point.width / 2 - x)
    select(plot.points.reduce((best, point) => (distance(point) < distance(best) ? point : best), plot.points[0]))
  }
  element.addEventListener('pointermove', selectNearest)
  element.addEventListener('pointerdown', selectNearest)
  element.addEventListener('pointerleave', () => document.activeElement === element || select(null))
  element.addEventListener('blur', () => select(null))
  element.addEventListener('keydown', (event) => {
    const last = plot.points.length - 1
    const now = plot.points.findIndex((point) => point.key === plot.key)
    const step = (by) => (now < 0 ? last : Math.min(Math.max(now + by, 0), last))
    const next = { ArrowLeft: step(-1), ArrowRight: step(1), Home: 0, End: last, Escape: -1 }[event.key]
    if (!isSet(next) || event.altKey || event.metaKey) return
    event.preventDefault()
    select(plot.points[next])
    plot.cursor.scrollIntoView({ block: 'nearest', inline: 'center' })
  })
  return plot
}

const rect = (x, y, width, height, name) => svg('rect', { x, y, width: Math.max(width, 0), height, class: name })
const text = (x, y, content, anchor, name) => svg('text', { x, y, 'text-anchor': anchor, class: name }, content)
const draw = (id, height, ...parts) => fill(id, svg('svg', { height, 'aria-hidden': true }, parts))

const HEIGHT = 132
const [LEFT, TOP, BOTTOM] = [46, 8, 112]

// Returns the grid of a small chart from zero to a round number, and the function that places a value in it.
function axis (width, highest, format) {
  const power = 10 ** Math.floor(Math.log10(Math.max(highest, 2)))
  const top = power * [1, 2, 4, 6, 8, 10].find((factor) => factor * power >= Math.max(highest, 2))
  const y = (value) => BOTTOM - (BOTTOM - TOP) * value / top
  const line = (value) => [
    svg('line', { x1: LEFT, x2: width, y1: y(value), y2: y(value), class: 'grid' }),
    text(LEFT - 6, y(value) + 4, format(value), 'end')
  ]
  return { y, grid: [0, top / 2, top].map(line) }
}

function drawEmpty (id, message) {
  const width = byId(id).clientWidth
  draw(id, HEIGHT, rect(0, 0, width, HEIGHT, 'lane'), text(width / 2, HEIGHT / 2 + 4, message, 'middle'))
  setPoints(id, [])
}

// Draws one or two fields of the samples over time. A sample without a value leaves a gap.
export function lineChart (id, samples, { fields, format, describe }) {
  const values = samples.flatMap((sample) => fields.map((field) => sample[field])).filter(isSet)
  if (samples.length < 2 || values.length === 0) return drawEmpty(id, 'No measurements yet')
  const width = byId(id).clientWidth
  const [first, last] = [samples[0].at_unix_ms, samples.at(-1).at_unix_ms]
  const x = (index) => LEFT + (width - LEFT - 2) * index / (samples.length - 1)
  const { y, grid } = axis(width, Math.max(...values), format)
  const series = (field, order) => {
    const runs = [[]]
    samples.forEach((sample, index) => (isSet(sample[field]) ? runs.at(-1).push([x(index), y(sample[field])]) : runs.push([])))
    return runs.filter((run) => run.length > 0).map((run) => [
      order === 0 && svg('path', { class: 'area', d: `M${run[0][0]},${BOTTOM}L${run.join('L')}V${BOTTOM}Z` }),
      svg('path', { class: order === 0 ? 'line' : 'line second', d: `M${run[0]}L${run.join('L')}` })
    ])
  }
  draw(id, HEIGHT, grid, fields.map(series), text(LEFT, HEIGHT - 3, time(first)), text(width, HEIGHT - 3, time(last), 'end'))
  setPoints(id, samples.map((sample, index) => ({
    key: sample.at_unix_ms, left: x(index), width: 0, describe: () => `${time(sample.at_unix_ms)}: ${describe(sample)}`
  })))
}

// Draws the compute units of each block, and marks the blocks that the cluster has skipped.
export function blockChart (id, blocks, { format, describe }) {
  if (blocks.length === 0) return drawEmpty(id, 'The identity has made no block in this epoch')
  const width = byId(id).clientWidth
  const step = Math.min((width - LEFT) / blocks.length, 24)
  const x = (index) => width - (blocks.length - index) * step
  const { y, grid } = axis(width, Math.max(...blocks.map((block) => block.compute_units)), format)
  const bar = (block, index) => {
    const top = Math.min(y(block.compute_units), BOTTOM - 1)
    return [
      rect(x(index), top, step - 1, BOTTOM - top, block.is_finalized ? 'produced' : 'lost'),
      !block.is_finalized && text(x(index) + step / 2, Math.max(top - 2, 9), '✕', 'middle', 'lost')
    ]
  }
  const range = `Slots ${number(blocks[0].slot)} to ${number(blocks.at(-1).slot)}`
  draw(id, HEIGHT, grid, blocks.map(bar), text(width, HEIGHT - 3, range, 'end'))
  setPoints(id, blocks.map((block, index) => ({ key: block.slot, left: x(index), width: step - 1, describe: () => describe(block) })))
}

function describeBucket (bucket) {
  const slots = `Slots ${number(bucket.first_slot)} to ${number(bucket.first_slot + bucket.slots - 1)}`
  const unseen = bucket.unseen > 0 ? `, ${number(bucket.unseen)} not seen` : ''
  return `${slots}: ${count(bucket.landed, 'vote')} landed, ${number(bucket.missed)} missed${unseen}; ` +
    `${count(bucket.produced, 'block')} produced, ${number(bucket.skipped)} skipped; ${sol(bucket.earned)} SOL earned here.`
}

// Draws the epoch so far in four lanes: the owner, votes, leader slots and earnings, with a pin at each handover.
export function historyChart (id, { buckets, total, earnings }, handovers) {
  if (buckets.length === 0) return drawEmpty(id, 'No slot of this epoch is finalized yet')
  const width = byId(id).clientWidth
  const [first, end] = [total.first_slot, total.first_slot + total.slots]
  const x = (slot) => width * (Math.min(Math.max(slot, first), end) - first) / total.slots
  const gap = width / buckets.length > 5 ? 1 : 0
  const place = (bucket) => ({ left: x(bucket.first_slot), width: Math.max(width * bucket.slots / total.slots - gap, 1) })

  // `parts` returns a bucket's [value, class] pairs from the bottom up, and `full` the value that fills the lane.
  const lane = ({ top, height, title, summary, parts, full }) => {
    const stack = (bucket) => {
      const { left, width } = place(bucket)
      let bottom = top + height
      return parts(bucket).filter(([value]) => value > 0).map(([value, name]) => {
        const size = Math.max(height * value / full(bucket), name === 'lost' ? 4 : 1)
        bottom = Math.max(bottom - size, top)
        if (name === 'unseen') return svg('rect', { x: left, y: bottom, width: width + gap, height: size, fill: 'url(#hatch)' })
        return [rect(left, bottom, width, size, name), name === 'lost' && text(left + width / 2, top + height + 10, '✕', 'middle', 'lost')]
      })
    }
    const caption = svg('text', { x: 0, y: top - 5 }, svg('tspan', { class: 'label' }, title), svg('tspan', { dx: 8 }, summary))
    return [rect(0, top, width, height, 'lane'), buckets.map(stack), caption]
  }
  const highest = (value) => Math.max(...buckets.map(value))
  const [mostSlots, mostEarned] = [highest((bucket) => bucket.produced + bucket.skipped), highest((bucket) => bucket.earned)]
  const lanes = [{
    top: 62,
    height: 36,
    title: 'Votes',
    summary: `${number(total.landed)} landed, ${number(total.missed)} missed`,
    parts: (bucket) => [[bucket.landed, 'landed'], [bucket.unseen, 'unseen'], [bucket.missed, 'lost']],
    full: (bucket) => bucket.slots
  }, {
    top: 128,
    height: 32,
    title: 'Leader slots',
    summary: `${number(total.produced)} produced, ${number(total.skipped)} skipped (${percent(total.skipped, total.produced + total.skipped)})`,
    parts: (bucket) => [[bucket.produced, 'produced'], [bucket.skipped, 'lost']],
    full: () => mostSlots
  }, {
    top: 190,
    height: 32,
    title: 'Fees and tips',
    summary: `${sol(earnings.identity_total.signature_fees + earnings.identity_total.priority_fees + earnings.identity_total.tips)} SOL`,
    parts: (bucket) => [[bucket.earned, 'earned']],
    full: () => mostEarned
  }]

  const hosts = [...new Set(handovers.map((handover) => handover.to))].sort()
  const owner = (handover, index) => {
    const left = x(handover.slot)
    const room = x(handovers[index + 1]?.slot ?? end) - left
    // The inner SVG clips a name that is longer than its term.
    return room > 0 && svg('svg', { x: left, y: 20, width: room, height: 20 },
      rect(0, 0, room, 20, `owner-${hosts.indexOf(handover.to) % 2}`), room > 30 && text(6, 14, handover.to, 'start', 'label'))
  }
  const pin = (handover) => {
    const at = x(handover.slot)
    const centre = Math.min(Math.max(at, 11), width - 11)
    return [
      [[16, 44], ...lanes.map(({ top, height }) => [top - 2, top + height + 2])]
        .map(([y1, y2]) => svg('line', { x1: at, x2: at, y1, y2, class: 'claim' })),
      svg('rect', { x: centre - 11, y: 1, width: 22, height: 15, rx: 7.5, class: 'pin' }),
      text(centre, 12, handover.term, 'middle', 'pin-text')
    ]
  }
  const hatch = svg('pattern', { id: 'hatch', width: 5, height: 5, patternUnits: 'userSpaceOnUse', patternTransform: 'rotate(45)' },
    svg('line', { x1: 1, x2: 1, y1: 0, y2: 5, class: 'hatch' }))
  const pins = handovers.filter((handover) => handover.from && handover.slot >= first).map(pin)
  draw(id, 240, hatch, rect(0, 20, width, 20, 'lane'), handovers.map(owner), lanes.map(lane), pins,
    text(0, 12, 'Owner', 'start', 'label'), text(0, 237, `Slot ${number(first)}`), text(width, 237, number(end - 1), 'end'))
  setPoints(id, buckets.map((bucket) => ({ key: bucket.first_slot, ...place(bucket), describe: () => describeBucket(bucket) })))
}
