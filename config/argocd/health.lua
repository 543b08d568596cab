-- Argo CD health check for the guestcluster.dev kinds, based on their kstatus conditions.
local function condition(conditions, type)
  for _, candidate in ipairs(conditions) do
    if candidate.type == type then
      return candidate
    end
  end
  return nil
end

local function message(cond)
  if cond == nil then
    return ""
  end
  return cond.message or cond.reason or ""
end

local status = obj.status
if status == nil or status.conditions == nil then
  return { status = "Progressing", message = "Waiting for the operator to reconcile this " .. obj.kind }
end

local paused = condition(status.conditions, "Paused")
if paused ~= nil and paused.status == "True" then
  return { status = "Suspended", message = message(paused) }
end
if status.phase == "Paused" then
  return { status = "Suspended", message = message(condition(status.conditions, "Ready")) }
end

-- Ignore status from an older generation.
if status.observedGeneration ~= nil and status.observedGeneration < obj.metadata.generation then
  return { status = "Progressing", message = "Waiting for the operator to observe the latest spec" }
end

local hibernated = condition(status.conditions, "Hibernated")
if hibernated ~= nil and hibernated.status == "True" then
  return { status = "Suspended", message = message(hibernated) }
end

local stalled = condition(status.conditions, "Stalled")
if stalled ~= nil and stalled.status == "True" then
  return { status = "Degraded", message = message(stalled) }
end

local ready = condition(status.conditions, "Ready")
if ready ~= nil and ready.status == "True" then
  return { status = "Healthy", message = message(ready) }
end

-- Ready=False is Degraded unless the operator is still reconciling.
local reconciling = condition(status.conditions, "Reconciling")
if ready ~= nil and ready.status == "False" and (reconciling == nil or reconciling.status ~= "True") then
  return { status = "Degraded", message = message(ready) }
end
return { status = "Progressing", message = message(reconciling) ~= "" and message(reconciling) or message(ready) }
