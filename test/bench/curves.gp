# Curves on logarithmic axes, one for each column of `data' behind the first, which is `x': run.sh draws build/bench-*.svg.
set terminal svg size 640,400 font "sans,13" background rgb "white"
set termoption noenhanced
set output out
set title what
set xlabel x
set ylabel y
set logscale xy
set grid
set key below
stats data skip 1 nooutput
plot for [i = 2:STATS_columns] data using 1:i:xtic(1) with linespoints linewidth 2 pointtype 7 title columnhead(i)
