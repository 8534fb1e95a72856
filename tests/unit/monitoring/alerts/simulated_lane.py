"""A queue with workers, stepped once a second through the monitor's state machines."""

from wsaios.config.sections.alerts import alerts_config
from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.degrading import Degrading
from wsaios.monitoring.alerts.scaling import PoolSize, Scaling
from wsaios.monitoring.alerts.source import LaneSample, Sample
from wsaios.monitoring.alerts.thresholds import Thresholds

TASKS_PER_WORKER_S = 100


class SimulatedLane:
    def __init__(self, rng, most=16, **table):
        self.config = alerts_config("alerts", table)
        self.log = AlertLog()
        self.thresholds = Thresholds(self.config)
        self.scaling, self.degrading = Scaling(self.log, {}), Degrading(self.log, None)
        self.rng, self.most = rng, most
        self.now_s, self.workers, self.queued = 0, 1, 0
        self.sizes, self.events = [1], []

    def run(self, seconds, rate, noise=0.0):
        for _ in range(seconds):
            capacity = self.workers * TASKS_PER_WORKER_S
            self.queued += max(0, round(self.rng.gauss(rate, rate * noise)))
            done = min(self.queued, capacity)
            self.queued -= done
            # A sample shows one instant, at which each worker is either busy or not.
            busy = sum(self.rng.random() < done / capacity for _ in range(self.workers))
            latency_s = self.queued / capacity
            self.step(LaneSample(self.workers, busy, self.queued, latency_s, self.queued, latency_s))

    def step(self, load):
        self.now_s += 1
        sample = Sample(self.now_s, {"work": load})
        conditions = self.log.update(self.thresholds.check(sample), self.now_s)
        self.scaling.step(self.config, sample, {"work": PoolSize(self.workers, 1, self.most)}, conditions)
        self.degrading.step(self.config, self.now_s, conditions, self.scaling.scaled)
        if "work" in self.scaling.scaled:
            self.workers = self.scaling.scaled["work"].size
            self.scaling.applied("work", self.now_s)
        if self.workers != self.sizes[-1]:
            self.sizes.append(self.workers)
        self.events += [(self.now_s, event, self.log.alerts[key].name) for event, key in self.log.events]
        self.log.saved()
